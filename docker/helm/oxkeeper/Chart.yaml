apiVersion: v2
name: oxkeeper
description: An ensemble of Oxkeeper, a drop-in replacement for the Apache ZooKeeper server
type: application
version: 1.3.0
appVersion: "1.3.0"
keywords: [zookeeper]
