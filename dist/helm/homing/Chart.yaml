apiVersion: v2
name: homing
description: Mail proxy for IMAP, POP3, ManageSieve, submission and LMTP that keeps each user on one backend
type: application
version: 2.0.0
appVersion: 2.0.0
# For minReadySeconds in a StatefulSet.
kubeVersion: ">=1.25.0-0"
keywords: [mail, imap, lmtp, proxy, director, dovecot]
