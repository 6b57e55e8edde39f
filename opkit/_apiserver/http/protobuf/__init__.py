"""
What Go programs send and ask for in protobuf.

    wire      the numbered fields of any message
    decoding  bodies of built-in kinds, as the JSON that they stand for
    swagger   the OpenAPI document that older versions of kubectl ask for
"""
