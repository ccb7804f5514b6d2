"""The cluster's private network. init.sh and control_plane.py have the same numbers."""

HOST = "10.1.0.1"
NODE = "10.1.0.2"
SERVICES = "10.2.0.0/24"
PODS = "10.3.0.0/24"
# A connection to a Service comes from HOST, and one to a pod's own address comes from this address.
DIRECT_CLIENT = "10.1.0.7"
REGISTRY_PORT = 5000
