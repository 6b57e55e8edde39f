apiVersion: v2
name: site
description: A web server with a volume, and a CRD for its pages
version: 0.1.0
