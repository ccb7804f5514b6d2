apiVersion: v2
name: oxkeeper
description: An ensemble of Oxkeeper, a drop-in replacement for the Apache ZooKeeper server
type: application
version: 1.2.1
appVersion: "1.2.0"
keywords: [zookeeper]
