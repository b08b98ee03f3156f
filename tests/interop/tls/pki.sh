# shellcheck shell=sh
# Functions that make certificates and CRLs with `openssl ca`, in the current directory: for client_chains.rs.
# FROM and UNTIL set other dates, DIGEST another hash, and KEY names a certificate whose key is used again.
set -eu

cat >openssl.cnf <<'END'
[ca]
default_ca = own
[own]
database = index
serial = serial
crlnumber = crlnumber
new_certs_dir = .
policy = any
[any]
commonName = optional
END
echo 01 >crlnumber

serial_of() {
	printf '7F%08X\n' "$(echo "$1" | cksum | cut -d ' ' -f 1)"
}

# certificate NAME SUBJECT ISSUER [EXTENSION...] makes NAME.pem and NAME.key. Without extensions it is of version 1.
certificate() (
	name=$1 subject=$2 issuer=$3
	shift 3
	printf '%s\n' "$@" >extensions
	[ $# -eq 0 ] || set -- -extfile extensions
	if [ "$issuer" = "$name" ]; then set -- "$@" -selfsign; else set -- "$@" -cert "$issuer.pem"; fi
	if [ -n "${KEY:-}" ]; then
		cp "$KEY.key" "$name.key"
		openssl req -new -key "$name.key" -subj "$subject" -out request
	else
		openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$name.key" -subj "$subject" -out request
	fi
	: >index
	serial_of "$name" >serial
	openssl ca -config openssl.cnf -batch -notext -preserveDN -keyfile "$issuer.key" -in request -out "$name.pem" \
		-md "${DIGEST:-sha256}" -startdate "${FROM:-2001}0101000000Z" -enddate "${UNTIL:-2100}0101000000Z" "$@"
)

# ca NAME SUBJECT ISSUER [EXTENSION...] also makes NAME.crl, which revokes nothing.
ca() {
	certificate "$@" basicConstraints=critical,CA:TRUE
	(unset FROM UNTIL && crl "$1" "$1")
}

# user NAME ISSUER [EXTENSION...]
user() (
	name=$1 issuer=$2
	shift 2
	certificate "$name" "${SUBJECT:-/CN=$name}" "$issuer" basicConstraints=CA:FALSE "$@"
)

# crl NAME ISSUER [REVOKED...] makes NAME.crl. EXTENSION is one for the CRL.
crl() (
	name=$1 issuer=$2
	shift 2
	for revoked; do
		printf 'R\t491231000000Z\t010101000000Z\t%s\tunknown\t/CN=%s\n' "$(serial_of "$revoked")" "$revoked"
	done >index
	{ cat openssl.cnf && printf '[listed]\n%s\n' "${EXTENSION:-}"; } >crl.cnf
	openssl ca -config crl.cnf -gencrl -crlexts listed -cert "$issuer.pem" -keyfile "$issuer.key" -out "$name.crl" \
		-md "${DIGEST:-sha256}" -crl_lastupdate "${FROM:-2001}0101000000Z" -crl_nextupdate "${UNTIL:-2100}0101000000Z"
)
