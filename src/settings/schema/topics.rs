//! The topics under which the manual lists the settings.

use super::table::Spec;
use crate::key;

/// Settings that an administrator looks for together.
pub(super) struct Topic {
    pub(super) heading: &'static str,
    pub(super) settings: &'static [&'static Spec],
}

pub(super) static TOPICS: [Topic; 16] = [
    Topic {
        heading: "Backends",
        settings: &[
            key::director_mail_servers,
            key::backend_auto_add,
            key::resolve_interval,
            key::backend_port,
            key::lmtp_backend_port,
            key::mail_backend_haproxy,
            key::login_source_ips,
            key::mail_backend_max_logins,
            key::mail_backend_wait,
            key::mail_backend_smtp_auth,
        ],
    },
    Topic {
        heading: "The ring",
        settings: &[
            key::director_servers,
            key::director_name,
            key::director_fencing,
            key::director_ring_tls_cert,
            key::director_ring_tls_key,
            key::director_ring_tls_ca,
            key::director_ring_secret_file,
            key::director_ring_tls_required,
            key::director_ping_idle_timeout,
            key::director_ping_max_timeout,
            key::director_output_buffer_size,
        ],
    },
    Topic {
        heading: "User names",
        settings: &[
            key::auth_default_domain,
            key::distinct_domainless_names,
            key::auth_username_translation,
            key::recipient_delimiter,
            key::username_alias_file,
            key::auth_master_user_separator,
            key::director_username_hash,
        ],
    },
    Topic {
        heading: "Users and homes",
        settings: &[
            key::director_user_expire,
            key::user_table_limit,
            key::new_user_rate,
            key::lookup_timeout,
            key::user_map,
            key::user_map_outage_cache,
            key::user_map_requires_records,
        ],
    },
    Topic {
        heading: "Authentication",
        settings: &[
            key::mail_auth,
            key::mail_auth_header_file,
            key::mail_auth_ignore_server,
            key::mail_auth_escape_utf8,
            key::mail_auth_oauth2,
            key::mail_auth_tls_required,
            key::mail_master_logins,
        ],
    },
    Topic {
        heading: "Clients and load balancers",
        settings: &[
            key::hostname,
            key::login_greeting,
            key::haproxy_trusted_networks,
            key::haproxy_timeout,
            key::login_trusted_networks,
            key::login_plain_networks,
            key::mail_unlimited_networks,
            key::brute_force,
            key::mail_max_userip_connections,
            key::mail_client_keepalive,
            key::mail_close_on_failure,
        ],
    },
    Topic {
        heading: "TLS with clients",
        settings: &[
            key::ssl_server_cert_file,
            key::ssl_server_key_file,
            key::ssl_ticket_secret_file,
            key::ssl_options,
            key::ssl_server_ca_file,
            key::ssl_server_crl_file,
            key::ssl_server_require_crl,
            key::ssl_server_cert_username_field,
        ],
    },
    Topic {
        heading: "TLS with backends",
        settings: &[
            key::mail_backend_tls,
            key::mail_backend_tls_name,
            key::mail_backends_without_tls,
            key::ssl_client_ca_file,
            key::ssl_client_ca_dir,
            key::ssl_client_require_valid_cert,
            key::ssl_client_cert_file,
            key::ssl_client_key_file,
        ],
    },
    Topic {
        heading: "TLS on both sides",
        settings: &[
            key::ssl_min_protocol,
            key::ssl_cipher_list,
            key::ssl_cipher_suites,
            key::ssl_curve_list,
            key::tls_records,
        ],
    },
    Topic {
        heading: "Delivery",
        settings: &[
            key::lmtp_backend_max_connections,
            key::lmtp_backend_idle_connections,
            key::lmtp_backend_timeout,
            key::lmtp_max_message_size,
            key::lmtp_max_recipients,
            key::lmtp_add_received_header,
            key::lmtp_spool_dir,
            key::lmtp_spool_limit,
            key::lmtp_spool_memory,
            key::quota_status_backend_port,
        ],
    },
    Topic {
        heading: "doveadm",
        settings: &[
            key::doveadm_backend_port,
            key::doveadm_backend_tls_port,
            key::doveadm_password_file,
            key::doveadm_backend_password_file,
            key::migration_master_user,
            key::migration_password_file,
        ],
    },
    Topic {
        heading: "Failover",
        settings: &[
            key::health_quorum,
            key::health_floor,
            key::health_slow_start,
            key::health_relapse_wait,
            key::health_act,
            key::health_fence_command,
            key::health_fence_timeout,
        ],
    },
    Topic {
        heading: "Moves",
        settings: &[
            key::move_timeout,
            key::director_max_parallel_moves,
            key::director_max_parallel_kicks,
            key::director_user_kick_delay,
            key::director_flush_command,
            key::director_flush_socket,
            key::director_flush_script,
        ],
    },
    Topic {
        heading: "HTTP",
        settings: &[
            key::http_tokens,
            key::http_tls_cert,
            key::http_tls_key,
            key::http_tls_required,
        ],
    },
    Topic {
        heading: "The process",
        settings: &[
            key::user,
            key::group,
            key::cores,
            key::io_driver,
            key::sandbox,
            key::state_path,
            key::state_interval,
            key::shutdown_timeout,
            key::log_level,
            key::log_format,
            key::login_log_client,
        ],
    },
    Topic {
        heading: "Beside Dovecot",
        settings: &[
            key::base_dir,
            key::auth_login_path,
            key::auth_userdb_path,
            key::client_limit,
            key::lookup_batch_delay,
            key::kick_service,
            key::kick_timeout,
        ],
    },
];

#[test]
fn every_setting_has_one_topic() {
    let declared = TOPICS.iter().flat_map(|topic| topic.settings);
    let listed = Vec::from_iter(declared.flat_map(|spec| spec.rows()));
    for spec in super::table::TABLE.iter() {
        let times = listed.iter().filter(|it| it.name == spec.name).count();
        assert_eq!(times, 1, "{} must be in one of TOPICS", spec.name);
    }
}
