//! A proxy and `openssl verify` get the same file of CAs and CRLs. They must accept the same client certificates.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::interop::tls::policy::openssl;
use crate::process::rig::stage::{Stage, open_to_all};
use homing_kit::imap_backend::OFFER;

/// A client: its certificate, and then the CAs that it sends. `None`: it logs in. Else what the log says.
type Case<'a> = (&'a str, Option<&'a str>);

const IS_REVOKED: Option<&str> = Some("it is revoked");
const IS_EXCLUDED: Option<&str> = Some("has name constraints that exclude a name");

/// A directory with certificates and CRLs.
struct Pki(TempDir);

impl Pki {
    /// `script` uses the functions of `pki.sh`. The CA `root` is there already.
    fn make(script: &str) -> Pki {
        let pki = Pki(tempfile::tempdir().unwrap());
        let functions = include_str!("pki.sh");
        let script = format!("{functions}\nca root /CN=root root\n{script}");
        let output = pki.command("sh").args(["-c", &script]).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{said}");
        pki
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.0.path());
        command
    }

    /// The named files in one text. A name without an ending stands for a CA's certificate and its CRL.
    fn joined(&self, names: &str) -> String {
        let read = |file: &str| fs::read_to_string(self.0.path().join(file)).expect(file);
        let text = |name: &str| match name.contains('.') {
            true => read(name),
            false => read(&format!("{name}.pem")) + &read(&format!("{name}.crl")),
        };
        names.split_whitespace().map(text).collect()
    }

    /// With `file` as `ssl_server_ca_file`, both must give the verdict of each case.
    fn compare(&self, file: &str, cases: &[Case<'_>]) {
        self.compare_with("-crl_check_all", true, file, cases);
    }

    /// `options`: those of `openssl verify` that mean the same as the file and `ssl_server_require_crl` do here.
    fn compare_with(&self, options: &str, requires_crl: bool, file: &str, cases: &[Case<'_>]) {
        let cas = self.joined(file);
        fs::write(self.0.path().join("cas"), &cas).unwrap();
        let stage = Stage::with_offers(&[OFFER], |site| {
            let path = site.path("cas");
            fs::write(&path, &cas).unwrap();
            open_to_all(&site);
            // The last table is the listener's.
            site.append("client_certificate = 'required'\n")
                .set("ssl_server_ca_file", &format!("{path:?}"))
                .set("ssl_server_require_crl", &requires_crl.to_string())
        });
        for &(client, refusal) in cases {
            let (own, sent) = client.split_once(' ').unwrap_or((client, ""));
            let mut verify = self.command("openssl");
            verify.args("verify -purpose sslclient -CAfile cas -no-CApath -no-CAstore".split(' '));
            let path = self.0.path().join(own).display().to_string();
            let mut shown = format!("-cert {path}.pem -key {path}.key");
            if !sent.is_empty() {
                fs::write(format!("{path}.sent"), self.joined(sent)).unwrap();
                verify.arg("-untrusted").arg(format!("{path}.sent"));
                shown += &format!(" -cert_chain {path}.sent");
            }
            verify.args(options.split_whitespace());
            let verified = verify.arg(format!("{own}.pem")).output().unwrap();
            let is_valid = verified.status.success();
            assert_eq!(
                is_valid,
                refusal.is_none(),
                "OpenSSL: {client} with {file}: {verified:?}"
            );

            let start = stage.homing.log().len();
            let logs_in = openssl(&stage.homing.site, stage.imap, &shown).contains("a OK");
            assert_eq!(logs_in, is_valid, "Homing: {client} with {file}");
            if let Some(reason) = refusal {
                homing_kit::standalone::wait_until(
                    &format!("{client} with {file}: {reason}"),
                    || stage.homing.log()[start..].contains(reason),
                );
            }
        }
    }
}

#[test]
fn a_revoked_ca_admits_nobody() {
    let pki = Pki::make(
        "ca good /CN=good root; user ann good; user bob good; crl good good bob
        ca revoked /CN=revoked root; user eve revoked
        ca lower /CN=lower revoked; user joe lower
        crl root root revoked; crl all root root",
    );
    let is_revoked = Some("the certificate of \"CN=revoked\" is revoked");
    let sending = [
        ("ann good.pem", None),
        ("bob good.pem", IS_REVOKED),
        ("eve revoked.pem", is_revoked),
        ("joe revoked.pem lower.pem root.pem", is_revoked),
    ];
    let silent = [("ann", None), ("eve", is_revoked), ("joe", is_revoked)];
    pki.compare("good revoked lower root", &[&sending[..], &silent].concat());
    let unknown = [("ann", Some("its CA is unknown"))];
    pki.compare(
        "root good.crl revoked.crl lower.crl",
        &[&sending[..], &unknown].concat(),
    );
    pki.compare(
        "good root.pem all.crl",
        &[("ann", Some("\"CN=root\" is revoked"))],
    );
    pki.compare_with("-crl_check_all", false, "good revoked lower root", &silent);
}

#[test]
fn the_dates_of_each_ca_count_and_a_renewed_one_replaces_the_expired() {
    let pki = Pki::make(
        "(UNTIL=2002 ca old /CN=issuing root); (KEY=old ca renewed /CN=issuing root); user ann old
        (UNTIL=2002 user late old); (FROM=2090 user early old)
        (FROM=2090 ca future /CN=future root); user bob future
        (KEY=root UNTIL=2002 ca old-root /CN=root old-root)",
    );
    let has_expired = Some("\"CN=issuing\" expired at 2002-01-01");
    let future = ("bob", Some("\"CN=future\" is not valid before 2090-01-01"));
    pki.compare(
        "old future root",
        &[
            ("ann", has_expired),
            ("ann renewed.pem", has_expired),
            future,
        ],
    );
    let renewed = [
        ("ann", None),
        ("ann old.pem", None),
        ("late", Some("certificate expired at 2002-01-01")),
        ("early", Some("certificate not valid before 2090-01-01")),
    ];
    pki.compare("old renewed.pem old-root.pem root", &renewed);
    pki.compare("renewed old.pem root old-root.pem", &renewed[..2]);
    pki.compare(
        "renewed old-root",
        &[("ann", Some("\"CN=root\" expired at 2002-01-01"))],
    );
}

#[test]
fn two_cas_of_one_name_each_have_their_own_crl() {
    let pki = Pki::make(
        "ca first /CN=issuing root; user ann first; user bob first
        ca second /CN=issuing root; user joe second; user eve second
        ca third /CN=issuing third; user tim third
        export EXTENSION=authorityKeyIdentifier=keyid
        crl first first bob joe; crl second second eve ann; unset EXTENSION
        crl forged third",
    );
    let cases = [
        ("ann", None),
        ("bob", IS_REVOKED),
        ("joe", None),
        ("eve", IS_REVOKED),
        ("tim", Some("has a signature that does not verify")),
        (
            "tim third.pem",
            Some("has a signature that does not verify"),
        ),
    ];
    pki.compare("first second root", &cases);
    pki.compare(
        "first second.pem root",
        &[("ann", None), ("joe", Some("\"CN=issuing\" has no CRL"))],
    );
    let forged = [("ann", Some("has a CRL that does not verify"))];
    pki.compare_with(
        "-crl_check_all",
        false,
        "first.pem forged.crl root",
        &forged,
    );
}

#[test]
fn of_several_crls_the_newest_valid_one_counts() {
    let pki = Pki::make(
        "user ann root; user bob root
        crl older root ann; (FROM=2010 crl newer root bob)
        (FROM=2020 UNTIL=2021 crl expired root ann); (FROM=2090 crl future root ann)",
    );
    let newer = [("ann", None), ("bob", IS_REVOKED)];
    pki.compare(
        "root.pem future.crl expired.crl older.crl newer.crl",
        &newer,
    );
    pki.compare("root.pem newer.crl older.crl", &newer);
    pki.compare(
        "root.pem expired.crl",
        &[("bob", Some("the CRL of its CA expired at 2021-01-01"))],
    );
    pki.compare(
        "root.pem future.crl",
        &[("bob", Some("a CRL that is not valid before 2090-01-01"))],
    );
}

#[test]
fn a_partitioned_crl_covers_the_certificates_that_name_it() {
    let pki = Pki::make(
        "ca issuing /CN=issuing root
        for name in ann:a bob:a joe:b eve:b tim:c; do
            user ${name%:*} issuing crlDistributionPoints=URI:urn:${name#*:}
        done
        (EXTENSION=issuingDistributionPoint=critical,fullname:URI:urn:a crl a issuing bob)
        (EXTENSION=issuingDistributionPoint=critical,fullname:URI:urn:b crl b issuing eve)",
    );
    let cases = [
        ("ann", None),
        ("bob", IS_REVOKED),
        ("joe", None),
        ("eve", IS_REVOKED),
        ("tim", Some("has no CRL")),
    ];
    pki.compare("issuing.pem a.crl b.crl root", &cases);
}

#[test]
fn a_ca_whose_issuer_is_not_in_the_file_is_a_trust_anchor() {
    let pki = Pki::make(
        "ca issuing /CN=issuing root; user ann issuing; user bob issuing; crl issuing issuing bob
        ca other /CN=other root; user eve other",
    );
    let cases = [
        ("ann", None),
        ("ann issuing.pem root.pem", None),
        ("bob", IS_REVOKED),
        ("eve other.pem root.pem", Some("its CA is unknown")),
    ];
    pki.compare_with("-partial_chain -crl_check", true, "issuing", &cases);
    // The root has no CRL.
    pki.compare(
        "issuing root.pem",
        &[("ann", Some("\"CN=root\" has no CRL"))],
    );
    pki.compare_with("-crl_check", false, "issuing root.pem", &cases[..3]);
    pki.compare_with(
        "",
        false,
        "issuing.pem root.pem",
        &[("ann", None), ("bob", None)],
    );
}

#[test]
fn basic_constraints_and_key_usages_count_at_each_level() {
    let pki = Pki::make(
        "certificate last /CN=last root basicConstraints=critical,CA:TRUE,pathlen:0; crl last last; user ann last
        ca below /CN=below last; user deep below
        user plain root; crl plain plain; user of-plain plain
        ca no-sign /CN=no-sign root keyUsage=cRLSign; user of-no-sign no-sign
        ca no-crl /CN=no-crl root keyUsage=keyCertSign; user of-no-crl no-crl
        ca servers /CN=servers root extendedKeyUsage=serverAuth; user of-servers servers
        ca odd /CN=odd root 1.2.3.4=critical,ASN1:NULL; user of-odd odd
        ca policy /CN=policy root certificatePolicies=critical,1.2.3.4; user of-policy policy",
    );
    let cases = [
        ("ann", None),
        ("deep below.pem", Some("\"CN=last\" has more CAs below it")),
        (
            "of-plain plain.pem",
            Some("\"CN=plain\" may not sign certificates"),
        ),
        (
            "of-no-sign",
            Some("\"CN=no-sign\" may not sign certificates"),
        ),
        ("of-no-crl", Some("\"CN=no-crl\" may not sign CRLs")),
        ("of-servers", Some("\"CN=servers\" is not for TLS clients")),
        ("of-odd", Some("\"CN=odd\" has a critical extension")),
        ("of-policy", None),
    ];
    pki.compare(
        "last below.crl plain.crl no-sign no-crl servers odd policy root",
        &cases,
    );
}

#[test]
fn a_clients_own_certificate_must_be_for_clients() {
    let pki = Pki::make(
        "certificate v1 /CN=v1 root; user client root extendedKeyUsage=clientAuth keyUsage=digitalSignature
        user server root extendedKeyUsage=serverAuth; user cipher root keyUsage=keyEncipherment
        user netscape root nsCertType=server; user odd root 1.2.3.4=critical,ASN1:NULL
        ca own /CN=own own; ca stranger /CN=stranger stranger",
    );
    let is_for_others = Some("is not for TLS clients");
    let cases = [
        ("v1", None),
        ("client", None),
        ("server", is_for_others),
        ("cipher", is_for_others),
        ("netscape", is_for_others),
        ("odd", Some("has a critical extension")),
        ("own", None),
        ("stranger", Some("its CA is unknown")),
    ];
    pki.compare("root own", &cases);
}

#[test]
fn name_constraints_limit_subjects_and_mail_addresses() {
    let pki = Pki::make(
        "certificate unit /O=Example/CN=unit root basicConstraints=CA:TRUE \
            nameConstraints=critical,permitted\\;dirName:own,permitted\\;email:example.org,excluded\\;email:root@example.org \
            [own] O=example
        crl unit unit
        (SUBJECT=/O=Example/CN=ann user ann unit subjectAltName=email:ann@EXAMPLE.org)
        (SUBJECT=/O=Other/CN=bob user bob unit)
        (SUBJECT=/O=Example/CN=joe user joe unit subjectAltName=email:joe@example.org,email:joe@sub.example.org)
        (SUBJECT=/O=Example/emailAddress=eve@example.net user eve unit)
        (SUBJECT=/O=Example/CN=boss user boss unit subjectAltName=email:root@example.org)
        ca lower /O=Other/CN=lower unit; (SUBJECT=/O=Example/CN=tim user tim lower)",
    );
    let mut cases = vec![("ann", None), ("ann unit.pem", None)];
    cases
        .extend(["bob", "joe", "eve", "boss", "tim lower.pem"].map(|client| (client, IS_EXCLUDED)));
    pki.compare("unit lower.crl root", &cases);
}

#[test]
fn name_constraints_of_a_root_limit_hosts_and_addresses() {
    let pki = Pki::make(
        "ca top /CN=top top 'nameConstraints=permitted;DNS:example.org,excluded;DNS:bad.example.org,\
            permitted;IP:192.0.2.0/255.255.255.0,permitted;URI:.example.org'
        ca issuing /CN=issuing top
        user fits issuing subjectAltName=DNS:a.example.org,IP:192.0.2.7,URI:imap://a.example.org:143/,email:a@example.net
        user suffix issuing subjectAltName=DNS:notexample.org; user excluded issuing subjectAltName=DNS:a.bad.example.org
        user address issuing subjectAltName=IP:198.51.100.1; user v6 issuing subjectAltName=IP:2001:db8::1
        user uri issuing subjectAltName=URI:imap://example.net/
        (SUBJECT=/CN=a.example.net user common issuing; SUBJECT='/CN=A. Person' user person issuing)",
    );
    let mut cases = vec![("fits", None), ("person", None)];
    cases.extend(
        ["suffix", "excluded", "address", "v6", "uri", "common"]
            .map(|client| (client, IS_EXCLUDED)),
    );
    pki.compare("issuing top", &cases);
}

#[test]
fn unusual_fields_that_openssl_accepts_lock_nobody_out() {
    let pki = Pki::make(
        "uuid=2.25.329800735698586629295641978511506172918
        user extension root $uuid=ASN1:NULL; user critical root $uuid=critical,ASN1:NULL
        user purpose root extendedKeyUsage=$uuid,clientAuth; user other-purpose root extendedKeyUsage=$uuid
        user other-name root \"subjectAltName=otherName:$uuid;UTF8:ann\"
        user umlaut root subjectAltName=email:jörg@example.org crlDistributionPoints=URI:urn:büro
        user padded root 2.5.29.15=DER:030400860000
        (FROM=1969 ca early /CN=early early $uuid=ASN1:NULL); user of-early early
        (EXTENSION=$uuid=ASN1:NULL crl early early)
        certificate netscape /CN=netscape netscape nsCertType=sslCA; crl netscape netscape; user of-netscape netscape
        ca limited /CN=limited root 'nameConstraints=excluded;email:example.org'
        user of-limited limited subjectAltName=email:jörg@example.org",
    );
    let cases = [
        ("extension", None),
        ("critical", Some("has a critical extension")),
        ("purpose", None),
        ("other-purpose", Some("is not for TLS clients")),
        ("other-name", None),
        ("umlaut", None),
        ("padded", None),
        ("of-early", None),
        ("of-netscape", None),
        ("of-limited", IS_EXCLUDED),
    ];
    pki.compare("early netscape limited root", &cases);
}

#[test]
fn an_unusual_root_or_signature_makes_no_ca_a_trust_anchor() {
    let pki = Pki::make(
        "certificate long /CN=long long basicConstraints=CA:TRUE,pathlen:1000
        ca good /CN=good long; user ann good; ca revoked /CN=revoked long; user eve revoked; crl long long revoked
        for name in sha1 revoked-sha1; do
            (DIGEST=sha1 certificate $name /CN=$name root basicConstraints=CA:TRUE)
            crl $name $name; user of-$name $name
        done
        crl root root revoked-sha1
        ca malformed /CN=malformed malformed 2.5.29.30=DER:0500; ca below /CN=below malformed; user joe below",
    );
    let cases = [
        ("ann", None),
        ("eve", Some("\"CN=revoked\" is revoked")),
        ("of-sha1", None),
        ("of-revoked-sha1", Some("\"CN=revoked-sha1\" is revoked")),
        ("joe", Some("in ssl_server_ca_file is malformed")),
    ];
    pki.compare(
        "good revoked long sha1 revoked-sha1 below malformed root",
        &cases,
    );
}

#[test]
fn a_crl_that_cannot_be_used_is_not_skipped() {
    let pki = Pki::make(
        "user ann root; (DIGEST=sha1 FROM=2010 crl newer root ann)
        (UNTIL=2002 EXTENSION=issuingDistributionPoint=critical,fullname:URI:urn:a crl part root)",
    );
    pki.compare(
        "root newer.crl",
        &[("ann", Some("has a CRL that does not verify"))],
    );
    let has_expired = [("ann", Some("the CRL of its CA expired at 2002-01-01"))];
    pki.compare_with("-crl_check", false, "root.pem part.crl", &has_expired);
}

#[test]
fn a_chain_costs_limited_work_and_log_space() {
    let pki = Pki::make(
        "ca wide /CN=wide root \"nameConstraints=$(yes 'permitted;DNS:a' | head -n 1000 | paste -s -d ,)\"
        user few wide subjectAltName=DNS:a; user many wide \"subjectAltName=$(yes DNS:a | head -n 1100 | paste -s -d ,)\"
        (SUBJECT=$(yes /OU=unit | head -n 500 | tr -d '\\n') user long root extendedKeyUsage=serverAuth)",
    );
    let shortened = format!("of \"{}\" is not for TLS clients", "OU=unit,".repeat(32));
    let cases = [
        ("few", None),
        ("many", Some("has too many names")),
        ("long", Some(shortened.as_str())),
    ];
    pki.compare("wide root", &cases);
}
