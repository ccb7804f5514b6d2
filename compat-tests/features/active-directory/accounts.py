"""Changes the accounts of the test domain: accounts.py SMB_CONF [rc4].

Without `rc4`, it gives the service AES and RC4 keys and puts Bob into so many groups that his tickets are large.
With `rc4`, it leaves the service only RC4.
"""

import sys

from samba.auth import system_session
from samba.param import LoadParm
from samba.samdb import SamDB

GROUPS = 1000
RC4, AES = 4, 24


def main(conf: str, only_rc4: bool) -> None:
    parameters = LoadParm()
    parameters.load(conf)
    database = SamDB(session_info=system_session(), lp=parameters)
    users = f"CN=Users,{database.domain_dn()}"
    key = "msDS-SupportedEncryptionTypes"
    database.transaction_start()
    database.modify_ldif(f"dn: CN=zk,{users}\nchangetype: modify\nreplace: {key}\n{key}: {RC4 if only_rc4 else RC4 | AES}\n")
    for number in range(0 if only_rc4 else GROUPS):
        database.add({"dn": f"CN=g{number},{users}", "objectClass": "group", "member": f"CN=Bob,{users}"})
    database.transaction_commit()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:] == ["rc4"])
