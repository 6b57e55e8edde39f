image: busybox:1.37
replicaCount: 1
# Without a title, there is no default Page.
title: ""
