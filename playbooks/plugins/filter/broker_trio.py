"""The playbooks' filters: functions of `rmq_inventory`, each as `broker_trio.cluster.bt_` and its name."""

from ..module_utils.rmq_secured import certificates_in
from ..plugin_utils.rmq_inventory import (
    balancers,
    cluster,
    controller,
    drills,
    failover,
    firewall,
    hosts,
    hosts_down,
    instances,
    jobs,
    maintenance,
    monitoring,
    operations,
    pairs,
    preflight,
    reach,
    rejoin,
    releases,
    scale_out,
    servers,
    stateless,
    status,
    summary,
    systems,
    variables,
)
from ..plugin_utils.rmq_inventory.security import changes, files, modes, recovery, rotation

# isort: split
# Importing rmq_inventory has made the package importable.
from broker_trio.model.parse.addresses import join_address

FILTERS = (
    balancers.balancer_rule,
    cluster.blocking_problems, cluster.cluster_problems,
    controller.bundle_cache, controller.bundle_in, controller.local, controller.role_template,
    controller.shipped,
    drills.drill_conductor, drills.drill_ends, drills.drill_hosts, drills.drill_ledger_host,
    drills.drill_steps,
    firewall.allowed, firewall.ip_of, firewall.names_to_ask,
    hosts.host_findings, hosts.problems_of, hosts.release_problems,
    hosts_down.down_among, hosts_down.down_problems, hosts_down.is_down, hosts_down.pattern,
    hosts_down.refuse_without, hosts_down.restart_obstacles,
    instances.address_of, instances.all_groups, instances.all_instances, instances.instances_of,
    instances.members_of,
    instances.nameserver_of, instances.nameservers_of, instances.paths_of, instances.peer_of,
    instances.ports_of, instances.proxy_hosts, instances.proxy_only_hosts, instances.role_now,
    jobs.backup_program, jobs.jobs_of,
    join_address,
    monitoring.export_files, monitoring.export_secret, monitoring.exports,
    monitoring.grafana_ports, monitoring.installs_node_exporter, monitoring.monitored_hosts,
    monitoring.link_runbooks, monitoring.runbooks_url,
    monitoring.node_targets, monitoring.scraped_names, monitoring.scrapers,
    maintenance.downtimes, maintenance.host_silences, maintenance.patch_order,
    maintenance.patch_plan, maintenance.to_degrade, maintenance.work_comments,
    operations.answered, operations.asker, operations.can_ask, operations.collected,
    operations.draining, operations.emptied, operations.pair_command, operations.restart_plan,
    operations.stores_of, operations.unread, operations.unwell,
    pairs.chosen, pairs.failback_plan, pairs.handed_over, pairs.master_known, pairs.recorded,
    preflight.bundle_facts, preflight.first_day_problems, preflight.is_new,
    preflight.missing_parts, preflight.notes,
    servers.broker_file, servers.nameserver_file, servers.settings_left_out,
    reach.port_changes, reach.ports_to_listen, reach.targets_of,
    rejoin.rejoin,
    releases.bundle_keeper, releases.common_previous, releases.common_release,
    releases.hosts_to_ask, releases.kept_release, releases.knows_stateless,
    releases.newest_bundle, releases.plan_line,
    scale_out.added, scale_out.running, scale_out.scale_plan, scale_out.scale_problems,
    scale_out.removal_problems, scale_out.scale_said, scale_out.strange_nameservers,
    stateless.proxies_to_remove, stateless.proxy_targets, stateless.secret_problems,
    stateless.stateless_file, stateless.stateless_of, stateless.stateless_on,
    stateless.stateless_problems,
    status.pair_lines, status.pairs_told, status.status_lines, status.status_told,
    summary.summary,
    systems.bundle_options, systems.missing_packages, systems.monitoring_of,
    systems.protected_files, systems.system_of,
    failover.floating_obstacles, failover.floating_of, failover.package_file,
    failover.pairs_to_pause,
    variables.read_option,
    certificates_in,
    changes.change_problems, changes.lockout_questions, changes.lockouts, changes.mode_steps,
    changes.scrape_labels,
    files.ca_folder, files.leaving_addresses, files.secret_files, files.tls_problems,
    files.tls_sources,
    modes.accounts_of, modes.is_secured, modes.key_file, modes.mode,
    recovery.recovery_of,
    rotation.both_authorities, rotation.rotated_secrets, rotation.rotation_plan,
    rotation.rotation_problems, rotation.to_be_known, rotation.also_rotated,
    rotation.reload_seconds,
)  # fmt: skip


class FilterModule:
    """The filters, for Ansible."""

    def filters(self):
        return {"bt_" + each.__name__: each for each in FILTERS}
