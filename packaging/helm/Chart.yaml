apiVersion: v2
name: logdrive
description: A sidecar on each node that ships container logs, receivers that store or forward them, and their verifier
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.27.0-0"
