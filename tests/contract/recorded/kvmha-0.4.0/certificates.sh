#!/bin/sh
# Makes the certificates by which the nodes' libvirt daemons know each other: certificates.sh FOLDER
#
# Run it once, anywhere, with openssl 1.1.1 or later. It makes a certificate authority in FOLDER and, for each node, a
# folder with what belongs below its /etc. The two options keep whoever made them from becoming the owner of /etc:
#
#     tar -C FOLDER/NODE -c etc | ssh root@NODE tar -C / -x --no-same-owner --no-overwrite-dir
#
# The key of the authority (FOLDER/ca-key.pem) belongs on no node. Run again, it leaves alone what exists.
#
# kvmha wrote this file from cluster.yaml. Change that, and render again.
set -eu
umask 077

[ $# -eq 1 ] || { echo 'certificates.sh: give it the folder for the certificates' >&2; exit 2; }
mkdir -p "$1"
cd "$1"
days=3650

[ -e ca-key.pem ] || openssl genpkey -quiet -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out ca-key.pem 2>/dev/null ||
    openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out ca-key.pem
if [ ! -e ca-cert.pem ]; then
    openssl req -x509 -new -key ca-key.pem -days "$days" -out ca-cert.pem -subj '/CN=demo libvirt authority' \
        -addext keyUsage=critical,keyCertSign,cRLSign
fi

# One certificate serves a node in both roles, towards libvirt and towards QEMU.
node() {
    name=$1
    names=$2
    [ -e "$name/etc/pki/libvirt/servercert.pem" ] && { echo "$name has its certificate"; return; }
    mkdir -p "$name/etc/pki/CA" "$name/etc/pki/libvirt/private" "$name/etc/pki/qemu"
    openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$name.key" 2>/dev/null
    openssl req -new -key "$name.key" -subj "/CN=$name" -out "$name.csr"
    # libvirt 9.0 does not start with a certificate whose key may not encipher another, needed or not.
    printf 'basicConstraints=critical,CA:false\nkeyUsage=critical,digitalSignature,keyEncipherment\n' >"$name.ext"
    printf 'extendedKeyUsage=serverAuth,clientAuth\nsubjectAltName=%s\n' "$names" >>"$name.ext"
    openssl x509 -req -in "$name.csr" -CA ca-cert.pem -CAkey ca-key.pem -CAcreateserial -days "$days" \
        -extfile "$name.ext" -out "$name.crt" 2>/dev/null
    for role in server client; do
        cp "$name.crt" "$name/etc/pki/libvirt/${role}cert.pem"
        cp "$name.key" "$name/etc/pki/libvirt/private/${role}key.pem"
        cp "$name.crt" "$name/etc/pki/qemu/${role}-cert.pem"
        cp "$name.key" "$name/etc/pki/qemu/${role}-key.pem"
    done
    cp ca-cert.pem "$name/etc/pki/CA/cacert.pem"
    cp ca-cert.pem "$name/etc/pki/qemu/ca-cert.pem"
    # QEMU reads its own as the user that guests run as.
    chmod 755 "$name" "$name/etc" "$name/etc/pki" "$name/etc/pki/CA" "$name/etc/pki/libvirt" "$name/etc/pki/qemu"
    chmod 644 "$name/etc/pki/CA/cacert.pem" "$name"/etc/pki/libvirt/*.pem "$name"/etc/pki/qemu/*-cert.pem
    chmod 640 "$name"/etc/pki/qemu/*-key.pem
    rm -f "$name.csr" "$name.ext" "$name.crt" "$name.key"
    echo "made the certificate of $name"
}

node n1 DNS:n1,IP:10.0.0.1,IP:fd00::1
node n2 DNS:n2,IP:10.0.0.2,IP:fd00::2
