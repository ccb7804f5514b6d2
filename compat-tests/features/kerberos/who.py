"""who.py PORT SERVICE [WISH]: whom the server takes a client with a Kerberos ticket for, who may wish to be somebody else."""

import sys

from kazoo.client import KazooClient
from kazoo.security import make_acl

options = {"mechanism": "GSSAPI", "service": sys.argv[2], "qops": ["auth"]}
if len(sys.argv) > 3:
    options["authorization_id"] = sys.argv[3]
client = KazooClient(f"localhost:{sys.argv[1]}", timeout=10, sasl_options=options)
client.start(timeout=20)
client.create("/kazoo", b"", acl=[make_acl("auth", "", all=True)])
print(*(f"{acl.id.scheme}: {acl.id.id}" for acl in client.get_acls("/kazoo")[0]))
client.stop()
