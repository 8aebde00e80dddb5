# Alert rules to start from. Their thresholds are meant for clusters on local SSDs.
#
# One Prometheus may scrape several clusters, or only one region's share of a stretch cluster. So every aggregation and
# every match keeps the label cluster_id, and no rule depends on seeing all members of a group.
#
# Each rule names its entry of the runbook by a path in Quorate's repository. docs/run/production.md has a command that
# puts the address of your copy of the repository in front of these paths, so that notifications have links.
groups:
  - name: quorate
    rules:
      - alert: QuorateProcessDown
        expr: up{job=~"storagenode|router|admin"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quorateprocessdown
          summary: "{{ $labels.job }} {{ $labels.instance }} does not answer"
      # Prometheus has no target, and so no `up`, for a pod without an address. The next three rules fire for those.
      # A role is missing if a process of the cluster says that it needs one, or if it was there in the last hour.
      - alert: QuorateJobAbsent
        expr: >-
          (max by (cluster_id, job) (label_replace(
          quorate_process_role{cluster_id!="", job=~"storagenode|router|admin"}
          or 0 * (max_over_time(quorate_process_role{cluster_id!=""}[1h]) > 0), "job", "$1", "role", "(.+)"))
          or on (job) 0 * absent(up{job="storagenode"})) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratejobabsent
          summary: "no {{ $labels.job }} of the cluster answers Prometheus; on Kubernetes, look for pods that are Pending"
      - alert: QuorateNoActingAdmin
        expr: max by (cluster_id) (quorate_admin_acting_known) == 0
        for: 2m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratenoactingadmin
          summary: "no admin acts: nothing is repaired, and the rules on nodes, archives and lost replicas cannot fire"
      - alert: QuorateNodeUnreachable
        expr: max by (cluster_id, node, zone) (quorate_admin_node_unreachable) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratenodeunreachable
          summary: "storage node {{ $labels.node }} in {{ $labels.zone }} does not answer the admin"
      - alert: QuoratePartitionWithoutLeader
        expr: >-
          max by (cluster_id, group) (quorate_storagenode_raft_role{role="leader"})
          + min by (cluster_id, group) (quorate_storagenode_raft_has_leader) == 0
        for: 30s
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratepartitionwithoutleader
          summary: "partition group {{ $labels.group }} has no leader: its writes and strong reads fail"
          description: "Start the storage nodes that are down. If most of its disks are lost for good, run `quorate recover`."
      - alert: QuorateClockWrong
        expr: abs(quorate_clock_offset_seconds) > 5
        for: 30s
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quorateclockwrong
          summary: "the clock of {{ $labels.job }} {{ $labels.instance }} is {{ $value | humanizeDuration }} from the cluster's time"
      - alert: QuorateNoAgreedTime
        expr: quorate_clock_agreed == 0
        for: 2m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratenoagreedtime
          summary: "{{ $labels.job }} {{ $labels.instance }} finds no majority of zones whose clocks agree"
      - alert: QuorateDeletionsPaused
        expr: quorate_deletions_paused == 1
        for: 30m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoratedeletionspaused
          summary: "time to live and retention are still paused on {{ $labels.job }} {{ $labels.instance }}"
      - alert: QuorateStampsAhead
        expr: max by (cluster_id) (quorate_storagenode_stamps_ahead_seconds) > 65
        for: 2m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratestampsahead
          summary: "changes are stamped {{ $value | humanizeDuration }} ahead: restores to a named time are refused"
      - alert: QuorateServerErrors
        expr: >-
          sum by (cluster_id) (rate(quorate_router_requests_total{status=~"5.."}[5m]))
          / sum by (cluster_id) (rate(quorate_router_requests_total[5m])) > 0.01
        for: 5m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quorateservererrors
          summary: "{{ $value | humanizePercentage }} of requests fail with a server error"
      # Clients see throttling in both of the next two cases, but the remedies differ.
      - alert: QuorateOverloaded
        expr: >-
          sum by (cluster_id) (rate(quorate_router_overload_refusals_total[2m]))
          / sum by (cluster_id) (rate(quorate_router_requests_total[2m])) > 0.01
        for: 5m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quorateoverloaded
          summary: "{{ $value | humanizePercentage }} of requests are refused for overload: add machines, or send less"
      - alert: QuorateTableThrottled
        expr: >-
          sum by (cluster_id, table, index, kind) (rate(quorate_router_throttled_requests_total[2m])
          and on (cluster_id, instance) quorate_router_throughput_enforced == 1) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoratetablethrottled
          summary: "{{ $labels.kind }}s of {{ $labels.table }} are throttled: raise its limit, or spread its keys"
      # Clients that wait for each answer, or give up early, may cause few refusals.
      - alert: QuorateRequestsQueue
        expr: avg_over_time(quorate_router_admission_queue_delay_seconds[2m]) > 0.25
        for: 15m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoraterequestsqueue
          summary: "requests wait {{ $value | humanizeDuration }} in {{ $labels.instance }}: the cluster is at its capacity"
      - alert: QuorateReplicaBehind
        expr: quorate_storagenode_entries_behind > 10000
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoratereplicabehind
          summary: "a replica on {{ $labels.instance }} is {{ $value }} entries behind"
      - alert: QuorateDiskHangs
        expr: quorate_storagenode_stalled > 0
        for: 30s
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratediskhangs
          summary: "the disk of {{ $labels.instance }} hangs, so the node counts as down"
      - alert: QuorateFollowerStuck
        expr: quorate_storagenode_stuck_followers > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoratefollowerstuck
          summary: "{{ $value }} nodes take no entries from {{ $labels.instance }}; `quorate status` names them"
      - alert: QuorateNodePassedOver
        expr: quorate_storagenode_passed_over > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoratenodepassedover
          summary: "{{ $labels.instance }} is unfit to lead; `quorate status` says why"
      - alert: QuorateSlowSync
        expr: >-
          histogram_quantile(0.99, sum by (cluster_id, instance, le)
          (rate(quorate_storagenode_log_sync_seconds_bucket[5m]))) > 0.05
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quorateslowsync
          summary: "{{ $labels.instance }}: one in a hundred syncs of the log takes {{ $value }} s"
      - alert: QuorateDamagedReplica
        expr: quorate_storagenode_replicas_out_of_service > 0
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratedamagedreplica
          summary: "{{ $labels.instance }} found damaged data and does not serve {{ $value }} replicas"
      - alert: QuorateIndexDiffers
        expr: quorate_storagenode_index_mismatches_total > 0
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quorateindexdiffers
          summary: "{{ $labels.instance }} found {{ $value }} entries of global indexes that were not what their tables say"
      - alert: QuorateStaleRouter
        expr: quorate_router_catalog_current == 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoratestalerouter
          summary: "{{ $labels.instance }} does not hear from the catalog and works with an old map"
      - alert: QuorateLostReplicas
        expr: max by (cluster_id) (quorate_admin_replicas_lost) > 0
        for: 15m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratelostreplicas
          summary: "{{ $value }} replicas are on disks that are gone: one more loss may stop their partitions"
      - alert: QuorateIndexBehind
        expr: max by (cluster_id) (quorate_storagenode_index_backlog) > 20000
        for: 2m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quorateindexbehind
          summary: "a global index is {{ $value }} changes behind its table: at --index-backlog-max writes are refused"
      - alert: QuorateWritesRefusedForIndexes
        expr: sum by (cluster_id) (rate(quorate_storagenode_writes_throttled_by_indexes_total[5m])) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratewritesrefusedforindexes
          summary: "writes are refused because a global index of their table is too far behind"
      - alert: QuorateRegionBehind
        expr: max by (cluster_id, table, region) (quorate_storagenode_replication_pending_seconds) > 60
        for: 2m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quorateregionbehind
          summary: "region {{ $labels.region }} lacks changes of table {{ $labels.table }} for {{ $value | humanizeDuration }}"
      - alert: QuorateRegionWillBeCopied
        expr: max by (cluster_id, table, region) (quorate_storagenode_replication_pending_changes) > 1000000
        for: 2m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quorateregionwillbecopied
          summary: >-
            region {{ $labels.region }} lacks {{ $value }} changes of table {{ $labels.table }}: a partition that has more than
            --region-backlog-max of them drops them, and a repair brings the items
      - alert: QuorateReplicaOutOfService
        expr: max by (cluster_id, table, region, state) (quorate_admin_replica_state{state=~"failed|stale|stranded"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratereplicaoutofservice
          summary: "table {{ $labels.table }} in region {{ $labels.region }} is {{ $labels.state }}, and serves nothing as a replica"
      - alert: QuorateReplicaUnproven
        expr: max by (cluster_id, table, region) (quorate_admin_replica_state{state=~"unproven|repairing|filling|leaving"}) > 0
        for: 360m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoratereplicaunproven
          summary: "table {{ $labels.table }} in region {{ $labels.region }} has not been proven for six hours; `quorate regions` says why"
      - alert: QuorateProofTooOld
        expr: max by (cluster_id, table, region) (quorate_admin_replica_proof_age_seconds) > 172800
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quorateprooftooold
          summary: "table {{ $labels.table }} in region {{ $labels.region }} was last proven complete {{ $value | humanizeDuration }} ago"
      - alert: QuorateRegionsDisagree
        expr: max by (cluster_id, table, region) (quorate_admin_replica_disagreement_seconds) > 300
        for: 2m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quorateregionsdisagree
          summary: "table {{ $labels.table }} in region {{ $labels.region }} has had other settings or members for {{ $value | humanizeDuration }}"
      - alert: QuorateDeletionsNearBound
        expr: max by (cluster_id, table, region) (quorate_admin_replica_deletion_ratio) > 0.75
        for: 5m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratedeletionsnearbound
          summary: "table {{ $labels.table }} in region {{ $labels.region }} is at {{ $value | humanizePercentage }} of --region-deletions-max, at which deletes are refused"
      - alert: QuorateStretchClusterUnreachable
        expr: max by (cluster_id) (quorate_admin_stretch_unreachable) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratestretchclusterunreachable
          summary: "this region reaches no majority of the stretch cluster, so strong tables refuse writes and strong reads here"
      - alert: QuorateConversionPaused
        expr: max by (cluster_id) (quorate_admin_conversions_paused) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quorateconversionpaused
          summary: "a table takes no writes, because its conversion to or from a strong table cannot finish; `quorate status` says why"
      - alert: QuorateStrongTableTrouble
        expr: max by (cluster_id) (quorate_admin_stretch_troubles) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratestrongtabletrouble
          summary: "this region and the stretch cluster disagree; `quorate status` says about what"
      - alert: QuorateArchiveBehind
        expr: max by (cluster_id, table) (quorate_admin_archive_lag_seconds) > 60
        for: 2m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratearchivebehind
          summary: "the last {{ $value | humanizeDuration }} of table {{ $labels.table }} cannot be restored; `quorate backups` says why"
      - alert: QuorateArchiveGap
        expr: increase(quorate_admin_archive_gaps_total[30m]) > 0
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratearchivegap
          summary: "an archive had to begin anew, and some time cannot be restored; the admin's log names the table"
      - alert: QuorateBackupNotRestorable
        expr: max by (cluster_id) (quorate_backup_verification_failures) > 0
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratebackupnotrestorable
          summary: "{{ $value }} tables or backups could not be read back from the store; `quorate backups verify` says which, and why"
      - alert: QuorateBackupScheduleFailing
        expr: max by (cluster_id) (quorate_admin_backup_schedule_failing) > 0
        for: 30m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratebackupschedulefailing
          summary: "scheduled cluster backups are not made, verified or deleted; the acting admin's log says why"
      - alert: QuorateLimitNear
        expr: >-
          max by (cluster_id, limit) (quorate_admin_limit_used_ratio
          or label_replace(quorate_storagenode_item_collection_used_ratio, "limit", "item_collection_bytes", "", "")) >= 0.8
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoratelimitnear
          summary: "{{ $value | humanizePercentage }} of the limit on {{ $labels.limit }} is used; at the limit, more is refused"
      - alert: QuorateByteQuotaNear
        expr: max by (cluster_id, prefix) (quorate_admin_quota_bytes_used_ratio) >= 0.8
        for: 2m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoratebytequotanear
          summary: "the tables {{ $labels.prefix }} have {{ $value | humanizePercentage }} of their quota of bytes; at the quota, puts and updates are refused"
      - alert: QuorateDiskFillingUp
        expr: predict_linear(quorate_storagenode_disk_free_bytes[1d], 7 * 86400) < 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoratediskfillingup
          summary: "at the pace of the last day, the disk of {{ $labels.instance }} is full within a week"
      - alert: QuorateKeyServiceAway
        expr: max by (cluster_id) (quorate_admin_table_keys_unchecked) > 0
        for: 10m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratekeyserviceaway
          summary: "a key service does not answer, and {{ $value }} tables stop when the grace ends; `quorate encryption` says why"
      - alert: QuorateTableKeyRefused
        expr: max by (cluster_id) (quorate_admin_table_keys_refused) > 0
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratetablekeyrefused
          summary: "{{ $value }} tables do not serve, because their KMS keys cannot be used; `quorate encryption` names them"
      # Also a trigger that waits, that no admin runs, or whose stream has ended.
      - alert: QuorateTriggerHeldUp
        expr: max by (cluster_id, table, target) (quorate_trigger_failing) > 0 or max by (cluster_id, table, target) (quorate_trigger_lag_seconds unless on (cluster_id, trigger) quorate_trigger_disabled > 0) > 600
        for: 5m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratetriggerheldup
          summary: "changes of {{ $labels.table }} do not reach {{ $labels.target }} in time; `quorate triggers` says why"
      # Also a mapping that is disabled. Destinations have no retention.
      - alert: QuorateTriggerNearsRetention
        expr: max by (cluster_id, trigger, table, target) (quorate_trigger_lag_seconds / quorate_trigger_retention_seconds) > 0.5
        for: 5m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratetriggernearsretention
          summary: "changes of {{ $labels.table }} have waited for {{ $labels.target }} for half of the time for which they are kept"
      - alert: QuorateTriggerGaveUp
        expr: max by (cluster_id, trigger, table, target) (increase(quorate_trigger_given_up_total[15m])) > 0
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratetriggergaveup
          summary: "changes of {{ $labels.table }} will never reach {{ $labels.target }}; `quorate triggers {{ $labels.trigger }}` names them"
      - alert: QuorateOldTransaction
        expr: max by (cluster_id) (quorate_storagenode_transaction_age_seconds) > 10
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quorateoldtransaction
          summary: "a transaction has not been finished for {{ $value }} s: a partition with a part in it does not answer"
      # Tools renew with a third of the lifetime left, which for a short-lived certificate is only days.
      - alert: QuorateCertificateExpiresSoon
        expr: >-
          min by (cluster_id, job, use, certificate) (quorate_tls_certificate_days_left
          unless quorate_tls_certificate_remaining_seconds > quorate_tls_certificate_lifetime_seconds / 4) < 21
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoratecertificateexpiressoon
          summary: "{{ $labels.use }} certificate ({{ $labels.certificate }}) of {{ $labels.job }} expires in {{ $value | humanize }} days"
      - alert: QuorateCertificateExpires
        expr: >-
          min by (cluster_id, job, use, certificate) (quorate_tls_certificate_days_left
          unless quorate_tls_certificate_remaining_seconds > quorate_tls_certificate_lifetime_seconds / 12) < 7
        for: 10m
        labels: {severity: page}
        annotations:
          runbook_url: docs/run/runbook.md#quoratecertificateexpires
          summary: "{{ $labels.use }} certificate ({{ $labels.certificate }}) of {{ $labels.job }} expires in {{ $value | humanize }} days"
      - alert: QuorateAuditEventsDropped
        expr: increase(quorate_audit_events_dropped_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quorateauditeventsdropped
          summary: "{{ $labels.instance }} has dropped audit events"
      - alert: QuorateAuditUnwritable
        expr: rate(quorate_audit_write_failures_total[2m]) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quorateauditunwritable
          summary: "{{ $labels.instance }} cannot write its audit trail; its log says why"
      - alert: QuorateCertificateUnusable
        expr: quorate_tls_reload_failed > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: docs/run/runbook.md#quoratecertificateunusable
          summary: "{{ $labels.instance }} cannot use its new {{ $labels.use }} certificates, and would not start again; its log says why"
