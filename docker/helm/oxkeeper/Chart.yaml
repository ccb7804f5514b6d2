apiVersion: v2
name: oxkeeper
description: An ensemble of Oxkeeper, a drop-in replacement for the Apache ZooKeeper server
type: application
version: 0.2.0
appVersion: "0.1.0"
keywords: [zookeeper]
