apiVersion: v2
name: metasrv
description: The metadata server of a distributed database, with its datanodes and frontends
type: application
version: 0.5.0-dev
appVersion: dev
kubeVersion: ">=1.28.0-0"
home: https://github.com/metasrv/metasrv
