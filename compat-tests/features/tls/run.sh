#!/usr/bin/env bash
# TLS and SASL for clients: Java's server and the one under test, side by side, in four settings each; the same clients come to
# both, and must fare the same. What differs on purpose stands in compare.py.
# scenario: needs=java,openssl load=1
. "$(dirname "$0")/../../lib/common.sh"
begin tls 480
for tool in openssl keytool; do command -v $tool >/dev/null || give_up "$tool is missing"; done
resolve zookeeper || give_up "Java's server cannot be had"
CANDIDATE="$SERVER_CMD"
K="$WORK/keys"
mkdir -p "$K" && cd "$K" || give_up "no scratch folder"

# ---- keys and certificates: NAME.pem is a key with its certificates ----------------------------

# key NAME [KIND [BITS]]: a new private key.
key() {
    case "${2:-EC}" in
        RSA) openssl genpkey -algorithm RSA -pkeyopt "rsa_keygen_bits:${3:-2048}" -out "$1.key" ;;
        EC) openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1.key" ;;
    esac
}
# own NAME SUBJECT ARGS...: signed by itself.
own() {
    local name="$1" subject="$2"; shift 2
    openssl req -x509 -utf8 -key "$name.key" -subj "$subject" -days 30 -out "$name.crt" "$@" && cat "$name.key" "$name.crt" >"$name.pem"
}
# by SIGNER NAME SUBJECT [EXTENSIONS [ARGS...]]: signed by another. Without extensions openssl makes version 1 of it.
by() {
    local signer="$1" name="$2" subject="$3" extensions="${4:-}"
    shift $(($# < 4 ? 3 : 4))
    [ -z "$extensions" ] || printf '%b\n' "$extensions" >"$name.ext"
    openssl req -new -utf8 -key "$name.key" -subj "$subject" -out "$name.csr" &&
        openssl x509 -req -in "$name.csr" -CA "$signer.crt" -CAkey "$signer.key" -set_serial "0x$(openssl rand -hex 8 | sed 's/^./1/')" \
            -days 30 -out "$name.crt" ${extensions:+-extfile "$name.ext"} "$@" && cat "$name.key" "$name.crt" >"$name.pem"
}
CLIENT='basicConstraints=CA:FALSE\nextendedKeyUsage=clientAuth'
HOST='basicConstraints=CA:FALSE\nsubjectAltName=DNS:localhost,IP:127.0.0.1'
certificates() {
    set -e
    key ca RSA; own ca "/O=Acme/CN=root"
    key other; own other "/O=Other/CN=root"
    key middle; by ca middle "/O=Acme/CN=middle" 'basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign,cRLSign'
    # A root as `openssl x509 -req -signkey` makes it.
    key old; openssl req -new -key old.key -subj "/O=Acme/CN=old root" | openssl x509 -req -signkey old.key -days 30 -out old.crt
    key good RSA; by ca good "/C=DE/O=Acme/OU=dev/CN=good" "$CLIENT"
    key ec; by ca ec "/CN=ec" "$CLIENT"
    key one RSA; by ca one "/O=Acme/CN=version 1"
    key ec-one; by ca ec-one "/O=Acme/CN=ec 1"
    key special; by ca special '/DC=org/O=Acme, "Inc." <x>; \\ a\/b/OU= #1 /OU=a+OU=b/L=Köln/emailAddress=a@b.c/UID=u=1/CN=ünï' "$CLIENT"
    key small RSA 1024; by ca small "/CN=small" "$CLIENT"
    key admin; by ca admin "/O=Acme/CN=admin" "$CLIENT"
    key expired; by ca expired "/O=Acme/CN=expired" "$CLIENT" -days -1
    key expired-one; by ca expired-one "/O=Acme/CN=expired" "" -days -1
    key host-only; by ca host-only "/CN=host only" 'extendedKeyUsage=serverAuth'
    key authority; by ca authority "/CN=authority" 'basicConstraints=CA:TRUE'
    key through; by middle through "/CN=through" "$CLIENT"; cp through.pem unlinked.pem; cat middle.crt >>through.pem
    key through-one; by middle through-one "/CN=through 1"; cat middle.crt >>through-one.pem
    key of-old; by old of-old "/CN=of old" "$CLIENT"
    key of-old-one; by old of-old-one "/CN=of old 1"
    key stranger; by other stranger "/C=DE/O=Acme/OU=dev/CN=good" "$CLIENT"
    key alone; own alone "/CN=alone"
    key self; own self "/O=Acme/CN=self"
    key self-expired; openssl req -new -key self-expired.key -subj "/CN=self expired" |
        openssl x509 -req -signkey self-expired.key -days -1 -out self-expired.crt; cat self-expired.key self-expired.crt >self-expired.pem
    # One that is trusted for itself alone, and signs for another; a root whose time is over.
    key leaf; own leaf "/CN=leaf" -addext basicConstraints=critical,CA:FALSE; key minted; by leaf minted "/O=Acme/CN=admin" "$CLIENT"
    key gone; openssl req -new -key gone.key -subj "/CN=gone" >gone.csr; echo basicConstraints=CA:TRUE >gone.ext
    openssl x509 -req -in gone.csr -signkey gone.key -days -1 -extfile gone.ext -out gone.crt
    key of-gone; by gone of-gone "/CN=of gone" "$CLIENT"; key of-gone-one; by gone of-gone-one "/CN=of gone 1"
    # Servers.
    key host RSA; by ca host "/CN=localhost" "$HOST"
    key host-middle RSA; by middle host-middle "/CN=localhost" "$HOST"; cat middle.crt >>host-middle.pem
    key host-next; by other host-next "/CN=localhost" "$HOST"
    key host-ec; by ca host-ec "/CN=localhost"
    # Java 17 opens no key that is sealed as openssl does it by default.
    { openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES -in host-ec.key -passout pass:sesame; cat host-ec.crt; } >host-sealed.pem
    { openssl pkcs8 -topk8 -v2 aes-256-cbc -in host-next.key -passout pass:sesame; cat host-next.crt; } >host-aes.pem
    cat ca.crt self.crt self-expired.crt old.crt leaf.crt gone.crt >trust.pem
    openssl pkcs12 -export -in host.pem -name host -passout pass:sesame -out host.p12
    openssl pkcs12 -export -in host-next.pem -name host -passout pass:sesame -out next.p12
}
# as KIND FROM TO: a store in another format.
keytool() { command keytool "${JVM[@]/#/-J}" "$@"; }
as() { keytool -importkeystore -srckeystore "$2" -srcstorepass sesame -destkeystore "$3" -deststoretype "$1" -deststorepass sesame -noprompt; }
trust_stores() {
    local one
    for one in ca self; do
        keytool -importcert -alias $one -file $one.crt -keystore trust.jks -storetype JKS -storepass sesame -noprompt || return 1
    done
    as PKCS12 trust.jks trust.p12
}
key_stores() {
    as JKS host.p12 host.jks && as JKS next.p12 next.jks &&
        keytool -genkeypair -alias host -keyalg RSA -dname CN=localhost -keystore host-keytool.p12 -storepass sesame -noprompt
}
(certificates) >"$WORK/keys.log" 2>&1 || give_up "openssl failed: $(tail -n 1 "$WORK/keys.log")"
trust_stores >"$WORK/trust.log" 2>&1 &
TRUST=$!
key_stores >"$WORK/stores.log" 2>&1 || give_up "keytool failed: $(tail -n 1 "$WORK/stores.log")"
wait $TRUST || give_up "keytool failed: $(tail -n 1 "$WORK/trust.log")"
printf 'sesame\n' >password
cat >jaas.conf <<'JAAS'
Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_super="adminsecret" user_bob="bob secret" user_eve="e\"v\\e," user_admin="boss";
};
JAAS

# ---- the servers -------------------------------------------------------------------------------

# What a setting adds to zoo.cfg; its stores are in the server's own folder, where they may be changed.
lines() { # SETTING FOLDER PORT SECURE_PORT
    local both="clientPort=$3 secureClientPort=$4 secureClientPortAddress=127.0.0.1"
    case "$1" in
        need) printf '%s\n' $both client.certReload=true ssl.keyStore.location="$2/host.jks" ssl.keyStore.password=sesame \
            ssl.trustStore.location="$2/trust.pem" superUser.1=admin "X509AuthenticationProvider.superUser=CN=admin,O=Acme" ;;
        # With one port for all, Java finds the provider of certificates only when it is named.
        want) printf '%s\n' "clientPort=$3" client.portUnification=true client.certReload=true ssl.clientAuth=want \
            authProvider.2=org.apache.zookeeper.server.auth.X509AuthenticationProvider \
            ssl.keyStore.location="$2/host.p12" ssl.keyStore.passwordPath="$K/password" \
            ssl.trustStore.location="$2/trust.p12" ssl.trustStore.passwordPath="$K/password" \
            ssl.enabledProtocols=TLSv1.2,TLSv1.3 allowSaslFailedClients=true SASLAuthenticationProvider.superPassword=other ;;
        none) printf '%s\n' "secureClientPort=$4" client.certReload=true ssl.clientAuth=none ssl.keyStore.location="$2/host.pem" \
            ssl.keyStore.password=sesame ssl.protocol=TLSv1.2 \
            ssl.ciphersuites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 ;;
        strict) printf '%s\n' $both ssl.keyStore.location="$2/host.pem" ssl.trustStore.location="$2/trust.jks" \
            ssl.trustStore.password=sesame ssl.enabledProtocols=TLSv1.3 ssl.ciphersuites=TLS_AES_128_GCM_SHA256 sessionRequireClientSASLAuth=true ;;
    esac
}
declare -A KEY=([need]=host.jks [want]=host-keytool.p12 [none]=host-sealed.pem [strict]=host-middle.pem)
declare -A JAAS=([need]=1 [want]=1 [strict]=1)
SETTINGS=(need want none strict)
PORT="$(free_ports 16)" || give_up "no free ports"
TABLE="$WORK/servers"
for setting in "${SETTINGS[@]}"; do
    for side in java ours; do
        folder="$WORK/$side-$setting" secure=$((PORT + 1)) ending="${KEY[$setting]##*.}"
        mkdir -p "$folder/data"
        cp "${KEY[$setting]}" "$folder/host.$ending"
        cp trust.pem trust.jks trust.p12 "$folder/"
        {
            printf '%s\n' tickTime=1000 "dataDir=$folder/data" maxClientCnxns=0 admin.enableServer=false "reactorThreads=$REACTORS" '4lw.commands.whitelist=*' \
                serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory \
                authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
            lines "$setting" "$folder" "$PORT" "$secure"
            # Since 3.9.7, Java refuses DIGEST-MD5 in its default mode.
            [ $side = ours ] && [[ $CANDIDATE != *java-server ]] || echo fips-mode=false
        } >"$folder/zoo.cfg"
        command="$CANDIDATE"
        [ $side = ours ] || command="$LIB/java-server"
        # shellcheck disable=SC2086
        SERVER_JVMFLAGS="${JAAS[$setting]:+-Djava.security.auth.login.config=$K/jaas.conf}" spawn "$folder/server.log" $command "$folder/zoo.cfg"
        printf '%s %s %s %s %s\n' "$setting" "$side" "$PORT" "$secure" "$SPAWNED" >>"$TABLE"
        PORT=$((PORT + 2))
    done
done
# All at once: each JVM takes its time to end.
cleanup() { kill $(own_pids); }
verdicts tls timeout -k 5 400 python3 "$COMPAT/features/tls/compare.py" "$WORK" "$(classpath zookeeper)"
