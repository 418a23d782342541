apiVersion: v2
name: synod
description: A Synod cluster as a StatefulSet
type: application
version: 0.5.0
appVersion: "0.5.0"
