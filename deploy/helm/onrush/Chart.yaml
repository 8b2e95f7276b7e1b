apiVersion: v2
name: onrush
description: A private Onrush cluster with lasting control nodes and ephemeral workers
version: 0.4.0
# For the sleep action of a lifecycle hook.
kubeVersion: ">=1.30.0-0"
