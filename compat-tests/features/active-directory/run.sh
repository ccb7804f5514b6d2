#!/usr/bin/env bash
# Kerberos with tickets of Samba's Active Directory domain controller: large PACs, AES and RC4 keys, names in another case, and
# KDCs from DNS. Everything runs in namespaces of its own, whose only name server is the domain controller.
# scenario: needs=oxkeeper,root,java,ip,samba minutes=5 slow="installs Samba and provisions a domain"
if [ -z "${IN_NAMESPACES:-}" ] && unshare --net --mount --uts true 2>/dev/null; then
    # shellcheck disable=SC1091
    (. "$(dirname "$0")/../../lib/common.sh" && resolve zookeeper) || exit 1
    IN_NAMESPACES=1 exec unshare --net --mount --uts "$0" "$@"
fi
# shellcheck disable=SC1091
. "$(dirname "$0")/../../lib/common.sh"
begin active-directory 900
PATH="$PATH:/usr/sbin"
[ -n "${IN_NAMESPACES:-}" ] || { skip active-directory "namespaces are not available"; exit; }
for tool in samba samba-tool kinit ip; do command -v $tool >/dev/null || give_up "$tool is missing"; done
OXKEEPER="${SERVER_CMD% server}" PASSWORD=Pa55-word-of-tests CONF="$WORK/dc/etc/smb.conf"

hostname dc
ip link set lo up || give_up "there is no loopback interface"
printf '127.0.0.1 zk.ad.test\n127.0.0.2 dc.ad.test dc\n127.0.0.3 localhost\n' >"$WORK/hosts"
echo "nameserver 127.0.0.2" >"$WORK/resolv.conf"
for file in hosts resolv.conf; do mount --bind "$WORK/$file" "/etc/$file" || give_up "cannot replace /etc/$file"; done
mount -t tmpfs none /run || give_up "cannot replace /run"
# No KDC is listed.
printf '[libdefaults]\ndefault_realm = AD.TEST\nrdns = false\n' >"$WORK/aes.conf"
{ cat "$WORK/aes.conf"; printf 'allow_weak_crypto = true\npermitted_enctypes = rc4-hmac\nudp_preference_limit = 1465\n'; } >"$WORK/rc4.conf"
export KRB5_CONFIG="$WORK/aes.conf"

tool() { samba-tool "$@" --configfile="$CONF"; }
provision() {
    touch "$WORK/empty.conf"
    samba-tool domain provision --configfile="$WORK/empty.conf" --targetdir="$WORK/dc" --realm=AD.TEST --domain=AD --host-name=dc \
        --host-ip=127.0.0.2 --server-role=dc --dns-backend=SAMBA_INTERNAL --adminpass=$PASSWORD --option='server services=kdc,dns' \
        --option='interfaces=127.0.0.2/8' --option='bind interfaces only=yes' --option="log file=$WORK/samba.log" \
        --option='vfs objects=dfs_samba4 acl_xattr xattr_tdb' --option='dns forwarder=' || return
    CONF="$(find "$WORK/dc/etc/smb.conf" "$WORK/empty.conf" -size +0 2>/dev/null | head -n 1)"
    tool user create zk $PASSWORD && tool user create Bob $PASSWORD && tool spn add zookeeper/zk.ad.test zk || return
    /usr/bin/python3 "$COMPAT/features/active-directory/accounts.py" "$CONF" || return
    # The keytab of the service also has the keys of its earlier password.
    tool domain exportkeytab "$WORK/zk.keytab" --principal=zookeeper/zk.ad.test &&
        tool user setpassword zk --newpassword=$PASSWORD-2 &&
        tool domain exportkeytab "$WORK/new.keytab" --principal=zookeeper/zk.ad.test && tail -c +3 "$WORK/new.keytab" >>"$WORK/zk.keytab" &&
        tool domain exportkeytab "$WORK/bob.keytab" --principal=Bob
}
provision >"$WORK/provision.log" 2>&1 || give_up "the domain cannot be provisioned: $(tail -n 2 "$WORK/provision.log")"
spawn "$WORK/samba.log" samba --foreground --no-process-group --model=single --configfile="$CONF"
for _ in {1..60}; do kinit -k -t "$WORK/bob.keytab" -c "$WORK/tickets" Bob 2>"$WORK/kinit.log" && break; sleep 1; done
[ -f "$WORK/tickets" ] || give_up "kinit fails: $(cat "$WORK/kinit.log")"
size="$(stat -c %s "$WORK/tickets")"
if [ "$size" -gt 8000 ]; then pass active-directory/large-pac "$size bytes"; else fail active-directory/large-pac "only $size bytes"; fi

module="com.sun.security.auth.module.Krb5LoginModule required"
cat >"$WORK/jaas.conf" <<JAAS
Server { $module useKeyTab=true storeKey=true isInitiator=false keyTab="$WORK/zk.keytab" principal="zookeeper/zk.ad.test"; };
Keytab { $module useKeyTab=true keyTab="$WORK/bob.keytab" principal="Bob"; };
Cache { $module useTicketCache=true ticketCache="$WORK/tickets"; };
JAAS
flags() { echo "-Djava.security.auth.login.config=$WORK/jaas.conf -Djava.security.krb5.conf=$WORK/$1.conf"; }

# start PORT KEYS COMMAND...: a server that accepts these keys.
start() {
    printf '%s\n' "dataDir=$WORK/data-$1" "clientPort=$1" admin.enableServer=false "reactorThreads=$REACTORS" \
        authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider >"$WORK/$1.cfg"
    SERVER_JVMFLAGS="$(flags "$2")" spawn "$WORK/$1.log" "${@:3}" "$WORK/$1.cfg"
    for _ in {1..120}; do "$OXKEEPER" 4lw 127.0.0.1 "$1" srvr 2>/dev/null | grep -q Mode && return; sleep 0.5; done
    give_up "the server on port $1 does not start"
}
# expect NAME TEXT CLIENT PORT KEYS SECTION [FLAG]: what `whoami` prints.
expect() {
    local properties command=("$OXKEEPER" cli) said
    read -ra properties <<<"$(flags "$5") -Dzookeeper.sasl.clientconfig=$6 ${7:-}"
    command+=("${properties[@]}")
    [ "$3" = ours ] || command=(java "${JVM[@]}" "${properties[@]}" "-Dlogback.configurationFile=$LIB/conf/logback-off.xml"
        -cp "$(classpath zookeeper)" org.apache.zookeeper.ZooKeeperMain -waitforconnection)
    said="$(timeout 60 "${command[@]}" -server "zk.ad.test:$4" whoami 2>&1)"
    if [[ $said == *"$2"* ]]; then pass "active-directory/$1"; else fail "active-directory/$1" "$(tr '\n' ' ' <<<"$said")"; fi
}
start 2181 aes "$OXKEEPER" server
start 2182 rc4 "$OXKEEPER" server
start 2183 rc4 "$LIB/java-server"
bob="sasl: Bob@AD.TEST"
expect aes-keytab "$bob" ours 2181 aes Keytab
expect aes-ticket-cache "$bob" ours 2181 aes Cache
expect aes-java-client "$bob" java 2181 aes Keytab
expect service-in-capitals "$bob" ours 2181 aes Keytab -Dzookeeper.server.principal=ZOOKEEPER/ZK.AD.TEST
expect unknown-service "does not know that service" ours 2181 aes Keytab -Dzookeeper.sasl.client.username=other
# From here on, the service has only an RC4 key, as an account without msDS-SupportedEncryptionTypes has on older domains.
/usr/bin/python3 "$COMPAT/features/active-directory/accounts.py" "$CONF" rc4 || give_up "cannot change the service account"
expect rc4-keytab "$bob" ours 2182 rc4 Keytab
expect rc4-java-client "$bob" java 2182 rc4 Keytab
expect rc4-java-server "$bob" ours 2183 rc4 Keytab
expect rc4-not-allowed "did not accept the ticket" ours 2181 rc4 Keytab
grep -q allow_weak_crypto "$WORK/2181.log" || fail active-directory/rc4-remedy "the log does not name allow_weak_crypto"
