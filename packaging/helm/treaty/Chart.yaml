apiVersion: v2
name: treaty
description: Coordinator of distributed transactions
type: application
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.25.0-0"
