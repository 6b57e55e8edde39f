"""
Credentials: where they come from, and when they are asked for again.

    logins             the way to log in that there is
    kubeconfig         kubeconfig files, merged and read as kubectl does
    kubeconfig_fields  the fields of one file, with their types
    plugin             credentials from the program that a kubeconfig names
    proxies            the proxy on the way to a server
    urls               the user and password in a URL
    known_arguments    login handlers called with what they ask for
    connection_info    a server and an identity: what all of them give
    renewal            when credentials are asked for again
"""
