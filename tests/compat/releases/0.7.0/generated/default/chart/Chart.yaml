# Made by opkit generate helm (checksum ff01e60d7d2c), which keeps this file once you edit it.
apiVersion: v2
name: shopoperator-operator
description: Installs shopoperator-operator.
version: "0.1.0"
