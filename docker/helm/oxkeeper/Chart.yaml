apiVersion: v2
name: oxkeeper
description: An ensemble of Oxkeeper, a drop-in replacement for the Apache ZooKeeper server
type: application
version: 2.0.0
appVersion: "2.0.0"
keywords: [zookeeper]
