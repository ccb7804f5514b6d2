#!/usr/bin/env bash
# The system's openssl.cnf has no effect on the server, and a file that OPENSSL_CONF names has.
# scenario: needs=oxkeeper,openssl
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
begin openssl-conf 120
cd "$WORK" || exit 1
unset OPENSSL_CONF
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout key.pem -out trust.pem 2>openssl.log || give_up "$(tail -n 1 openssl.log)"
cat key.pem trust.pem >host.pem
mkdir data
printf '%s\n' "dataDir=$WORK/data" "secureClientPort=$(free_ports 1)" secureClientPortAddress=127.0.0.1 admin.enableServer=false \
    "ssl.keyStore.location=$WORK/host.pem" "ssl.trustStore.location=$WORK/trust.pem" >zoo.cfg
# No algorithm has this property.
printf '%s\n' openssl_conf=init '[init]' alg_section=algorithms '[algorithms]' default_properties=provider=none >strict.cnf
check=("${SERVER_CMD% server}" check zoo.cfg)

"${check[@]}" >plain.log 2>&1 || give_up "the configuration is refused: $(cat plain.log)"
if OPENSSL_CONF="$WORK/strict.cnf" "${check[@]}" >named.log 2>&1; then fail openssl-conf/named "OPENSSL_CONF has no effect"; else pass openssl-conf/named; fi

# The system's file is replaced only in a mount namespace of this test.
unshare --map-root-user --mount true 2>unshare.log || { skip openssl-conf/system "$(cat unshare.log)"; exit; }
system="$(openssl version -d | cut -d '"' -f 2)/openssl.cnf"
# shellcheck disable=SC2016
if unshare --map-root-user --mount sh -c 'mount --bind strict.cnf "$0" && exec "$@"' "$system" "${check[@]}" >system.log 2>&1; then
    pass openssl-conf/system
else
    fail openssl-conf/system "$(cat system.log)"
fi
