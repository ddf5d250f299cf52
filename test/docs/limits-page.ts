/** Prints docs/reference/limits.md: the bounds of protocols/limits.ts that a user can run into, in readable units. */
import { humanBytes } from '../../protocols/wording/amounts.ts'
import * as limits from '../../protocols/limits.ts'

type Row = readonly [what: string, value: string]

const DAY_MS = 86_400_000
const count = (value: number): string => value.toLocaleString('en')
const days = (ms: number): string => `${ms / DAY_MS} days`

const SECTIONS: Readonly<Record<string, readonly Row[]>> = {
  Meshes: [
    ['sites', count(limits.SITES_MAX)],
    ['peers', count(limits.PEERS_MAX)],
    ['peers of a site', count(limits.SITE_PEERS_MAX)],
    ['VMs of a site', count(limits.SITE_VMS_MAX)],
    ['VMs of a site that its summary for other sites names', count(limits.DIGEST_VMS_MAX)],
    ['free volumes of a site', count(limits.VOLUMES_MAX)],
    ['voters of a Raft group', count(limits.VOTERS_MAX)],
    ['characters of a name', count(limits.NAME_LENGTH_MAX)],
  ],
  Access: [
    ['operators', count(limits.OPERATORS_MAX)],
    ['projects', count(limits.PROJECTS_MAX)],
    ['join tokens', count(limits.TOKENS_MAX)],
    ['further join tokens, for unattended hosts', count(limits.SHELF_TOKENS_MAX)],
    ['viewer tokens', count(limits.VIEWER_TOKENS_MAX)],
    ['signers of a host', count(limits.SIGNERS_MAX)],
    ['sites at which a limited site has a role', count(limits.SITE_GRANTS_MAX)],
  ],
  Hosts: [
    ['labels', count(limits.LABELS_MAX)],
    ['pools', count(limits.HOST_POOLS_MAX)],
    ['bridges that placement takes into account', count(limits.HOST_BRIDGES_MAX)],
    ['named USB and PCI devices', count(limits.HOST_DEVICES_MAX)],
    ['folders for containers', count(limits.HOST_FOLDERS_MAX)],
    ['programs that check the hardware', count(limits.HOST_CHECKS_MAX)],
    ['open consoles, screens and commands in guests', count(limits.GUEST_CHANNELS_MAX)],
    ['hosts of a mesh that wait for a spare', count(limits.SPARES_MAX)],
  ],
  VMs: [
    ['disks', count(limits.DISKS_MAX)],
    ['NICs', count(limits.NICS_MAX)],
    ['forwarded ports of a NIC', count(limits.FORWARDS_MAX)],
    ['USB and PCI devices', count(limits.VM_DEVICES_MAX)],
    ['times that the memory of a running guest can grow', count(limits.MEMORY_SLOTS)],
    ['tags, and likewise services', count(limits.TAGS_MAX)],
    ['entries in each list of `placement`', count(limits.RULES_MAX)],
    ['health checks, and likewise checks after a move', count(limits.CHECKS_MAX)],
    ['size of a spec', humanBytes(limits.SPEC_BYTES_MAX)],
    ['characters of user data', count(limits.USER_DATA_LENGTH_MAX)],
    ['size of a secret', humanBytes(limits.SECRET_BYTES_MAX)],
    ['standard input of `vm exec`', humanBytes(limits.EXEC_INPUT_BYTES_MAX)],
    ['connections of one `vm forward`', count(limits.GUEST_FORWARDS_MAX)],
  ],
  Images: [
    ['size of an image', humanBytes(limits.IMAGE_BYTES_MAX)],
    ['older versions under one name', count(limits.IMAGE_VERSIONS_MAX)],
    ['pinned images of a host', count(limits.PINS_MAX)],
    ['images of a mesh that are pinned with `--copies`', count(limits.MESH_PINS_MAX)],
    ['copies of such an image', count(limits.COPIES_MAX)],
    ['images that a host publishes', count(limits.PUBLICATIONS_MAX)],
    ['imports from outside the mesh that a host runs at once', count(limits.OUTSIDE_IMPORTS_MAX)],
    ['size of a .torrent file', humanBytes(limits.TORRENT_BYTES_MAX)],
    [
      `unpacked size, if a file is compressed twice or outgrows the host's disk`,
      `${count(limits.UNPACKED_RATIO_MAX)} times the packed size, or ${humanBytes(limits.UNPACKED_BYTES_FREE)} if that is more`,
    ],
  ],
  'Container images': [
    ['size of the files in all layers, with their holes', humanBytes(limits.CONTAINER_BYTES_MAX)],
    ['files in all layers', count(limits.CONTAINER_FILES_MAX)],
    ['layers', count(limits.CONTAINER_LAYERS_MAX)],
    ['bytes of a path', count(limits.CONTAINER_PATH_BYTES_MAX)],
  ],
  'Recovery points': [
    ['snapshots of a VM', count(limits.SNAPSHOTS_MAX)],
    ['VMs whose snapshots are taken at one moment', count(limits.SNAPSHOT_VMS_MAX)],
    ['holders of replicas in one rule', count(limits.REPLICA_TARGETS_MAX)],
    ['replicas of one VM at a holder', count(limits.REPLICAS_KEPT_MAX)],
    ['former sites to which an evacuated or recovered VM can return', count(limits.FORMER_HOMES_MAX)],
  ],
  Networks: [
    ['networks', count(limits.NETWORKS_MAX)],
    ['firewall rules of a network', count(limits.NETWORK_RULES_MAX)],
    ['published ports of a network', count(limits.PUBLISHED_PORTS_MAX)],
    ['entry hosts of a network', count(limits.ENTRY_HOSTS_MAX)],
    ['laptops on a network', count(limits.LAPTOPS_MAX)],
  ],
  Relays: [
    ['peers that one relay keeps reachable', count(limits.RELAY_SLOTS_MAX)],
    ['rate of one transfer through a relay', `${humanBytes(limits.CIRCUIT_BULK_BYTES_PER_S)}/s`],
    ['data of a relayed connection, before it is dialled again', humanBytes(limits.CIRCUIT_BYTES_MAX)],
    ['lifetime of a relayed connection', days(limits.CIRCUIT_MS_MAX)],
  ],
  Fleets: [
    ['fleets', count(limits.FLEETS_MAX)],
    ['VMs of one fleet at one site', count(limits.FLEET_COUNT_MAX)],
    ['waves of a rollout', count(limits.WAVES_MAX)],
    ['images of a revision', count(limits.FLEET_IMAGES_MAX)],
    ['size of a revision', humanBytes(limits.REVISION_BYTES_MAX)],
    ['revisions that are kept for a rollback', count(limits.REVISIONS_KEPT)],
    ['lifetime of the snapshot from before an update', days(limits.UPDATE_SNAPSHOT_MS)],
  ],
  'Jobs and queued commands': [
    ['finished jobs that a peer keeps', `${count(limits.JOBS_KEPT)}, for ${days(limits.JOB_KEPT_MS)}`],
    ['moves of one plan that run at once', count(limits.MOVES_AHEAD_MAX)],
    ["versions of a site's policy that are kept", count(limits.POLICY_VERSIONS_KEPT)],
    ['queued commands', count(limits.QUEUED_MAX)],
    ['queued commands for one site', count(limits.SITE_QUEUED_MAX)],
    ['time for which a queued command waits', days(limits.QUEUED_MS_MAX)],
  ],
  Journal: [
    ['age at which an event is dropped, if there are newer events', days(limits.JOURNAL_AGE_MS_MAX)],
    ['runs of a peer whose events are kept', count(limits.JOURNAL_BOOTS_KEPT)],
    ['events of one run', count(limits.JOURNAL_ENTRIES_MAX)],
    ["peers of the same site that keep a copy of a peer's events", count(limits.JOURNAL_HOLDERS_MAX)],
    ['runs in such a copy', count(limits.JOURNAL_COPY_BOOTS_MAX)],
    ['events of one run in such a copy', count(limits.JOURNAL_COPY_ENTRIES_MAX)],
    ['peers whose events one peer keeps', count(limits.JOURNALS_KEPT_MAX)],
  ],
}

export function limitsPage(): string {
  const sections = Object.entries(SECTIONS).map(([title, rows]) => {
    const lines = rows.map(([what, value]) => `| ${what} | ${value} |\n`)
    return `\n## ${title}\n\n| | at most |\n|---|---|\n${lines.join('')}`
  })
  return `<!-- Printed from test/docs/limits-page.ts and protocols/limits.ts by \`npm run docs\`. Change it there. -->

# Limits

These are the bounds that Godwit enforces. [Benchmarks](../internals/benchmarks.md#scale) shows which sizes were measured, and
[Known limits](known-limits.md) what Godwit cannot do. The source has all timeouts and internal bounds with their reasons, in
\`protocols/limits.ts\` and \`protocols/image-limits.ts\`.
${sections.join('')}`
}
