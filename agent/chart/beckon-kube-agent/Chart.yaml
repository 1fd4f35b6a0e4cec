apiVersion: v2
name: beckon-kube-agent
description: Read-only agent that reports a Kubernetes cluster's inventory to a Beckon server
type: application
# "make release" replaces both versions.
version: 0.0.0-dev
appVersion: 0.0.0-dev
# The first version with batch/v1 CronJobs.
kubeVersion: ">=1.21.0-0"
home: https://github.com/beckon-fleet/beckon
