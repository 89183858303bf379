apiVersion: v2
name: logdrive
description: A sidecar on each node that ships container logs, and receivers that store them
version: 0.2.3
appVersion: 0.2.3
kubeVersion: ">=1.27.0-0"
