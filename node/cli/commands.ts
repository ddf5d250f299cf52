/** Every command of the CLI, in the order of the manual, with aliases from incus, docker, kubectl and nomad. */
import { type Command, type NounRow, YES } from './command.ts'
import { SIGNER_COMMANDS } from './commands/signer.ts'
import { ALERT_TEST } from './commands/alert.ts'
import { CAPACITY } from './commands/capacity.ts'
import { BALANCE_COMMANDS } from './commands/balance.ts'
import { EVENT_COMMANDS } from './commands/events.ts'
import { FILE_COMMANDS } from './commands/vms/files.ts'
import { IMAGE_COMMANDS } from './commands/images/image.ts'
import { IMAGE_PIN_COMMANDS } from './commands/images/image-pins.ts'
import { IMPORT } from './commands/import.ts'
import { JOB_COMMANDS } from './commands/job.ts'
import { LOAD_COMMANDS } from './commands/load.ts'
import { SITE_COMMANDS } from './commands/sites/site.ts'
import { SITE_PRICES } from './commands/sites/site-prices.ts'
import { SIM_COMMANDS } from './commands/sim.ts'
import { STATUS } from './commands/status.ts'
import { DOCTOR } from './commands/doctor.ts'
import { INIT, JOIN } from './commands/hosts/join.ts'
import { LEAVE, PEER_COMMANDS } from './commands/hosts/peer.ts'
import { PEER_ADDRESS, RECOVER, RECOVERY_KEY_COMMANDS } from './commands/recovery-key.ts'
import { RAFT_COMMANDS } from './commands/hosts/raft.ts'
import { TOKEN_COMMANDS } from './commands/token.ts'
import { TOOL_COMMANDS, UP } from './commands/tools.ts'
import { VM_COMMANDS } from './commands/vms/vm.ts'
import { ROLLOUT_COMMANDS } from './commands/rollouts.ts'
import { VM_ACCESS_COMMANDS } from './commands/vms/vm-access.ts'
import { VM_MACHINE_COMMANDS } from './commands/vms/vm-machine.ts'
import { VM_POWER_COMMANDS } from './commands/vms/vm-power.ts'
import { VM_RULE_COMMANDS } from './commands/vms/vm-rule.ts'
import { OPERATOR_COMMANDS } from './commands/operator.ts'
import { FAILOVER_COMMAND } from './commands/vms/vm-failover.ts'
import { SITE_MOVE_COMMANDS } from './commands/sites/site-moves.ts'
import { SITE_RECOVER_COMMAND } from './commands/sites/site-recover.ts'
import { REPLICA_COMMANDS } from './commands/vms/vm-replica.ts'
import { BACKUP_COMMANDS } from './commands/backup.ts'
import { PROTECT_COMMANDS } from './commands/vms/vm-protect.ts'
import { VM_FILES } from './commands/vms/vm-files.ts'
import { VM_RESTORE_COMMANDS } from './commands/vms/vm-restore.ts'
import { VM_SNAPSHOT_COMMANDS } from './commands/vms/vm-snapshot.ts'
import { VM_SEAL } from './commands/vms/vm-seal.ts'
import { vmEdit } from './commands/vms/vm-edit.ts'
import { VM_EXPORT_COMMANDS } from './commands/vms/vm-export.ts'
import { WAIT } from './commands/vms/wait.ts'
import { PEER_LABEL, VM_EXPLAIN } from './commands/placement.ts'
import { NETWORK_ACCESS_COMMANDS } from './commands/network-access.ts'
import { NETWORK_COMMANDS } from './commands/network.ts'
import { FLEET_SITE_COMMANDS } from './commands/fleet-sites.ts'
import { PROJECT_COMMANDS } from './commands/project.ts'
import { RUN } from './commands/vms/run.ts'
import { VOLUME_COMMANDS } from './commands/volume.ts'
import { DELETED_VM_COMMANDS, DELETED_VOLUME_COMMANDS } from './commands/deleted.ts'
import { DRIVER_CHECK } from './commands/driver.ts'
import { DEVICE_COMMANDS } from './commands/device.ts'
import { OWNER_KEY_COMMANDS } from './commands/owner-key.ts'
import { SITE_RESTORE_COMMANDS } from './commands/sites/site-restore.ts'
import { UI } from './commands/ui.ts'

const ROWS: readonly Command[] = [
  INIT,
  JOIN,
  RECOVER,
  UP,
  LEAVE,
  STATUS,
  UI,
  DOCTOR,
  WAIT,
  ...EVENT_COMMANDS,
  ...LOAD_COMMANDS,
  CAPACITY,
  ALERT_TEST,
  ...SITE_COMMANDS,
  SITE_PRICES,
  SITE_RECOVER_COMMAND,
  ...SITE_RESTORE_COMMANDS,
  ...SITE_MOVE_COMMANDS,
  ...PEER_COMMANDS,
  PEER_LABEL,
  PEER_ADDRESS,
  ...RAFT_COMMANDS,
  RUN,
  ...VM_COMMANDS,
  ...VM_POWER_COMMANDS,
  ...VM_MACHINE_COMMANDS,
  ...VM_RULE_COMMANDS,
  vmEdit,
  VM_SEAL,
  VM_EXPLAIN,
  ...VM_EXPORT_COMMANDS,
  ...VM_ACCESS_COMMANDS,
  ...VM_SNAPSHOT_COMMANDS,
  ...PROTECT_COMMANDS,
  ...REPLICA_COMMANDS,
  FAILOVER_COMMAND,
  ...VM_RESTORE_COMMANDS,
  ...DELETED_VM_COMMANDS,
  VM_FILES,
  ...BACKUP_COMMANDS,
  ...IMAGE_COMMANDS,
  ...IMAGE_PIN_COMMANDS,
  ...BALANCE_COMMANDS,
  ...ROLLOUT_COMMANDS,
  ...FLEET_SITE_COMMANDS,
  ...FILE_COMMANDS,
  IMPORT,
  ...VOLUME_COMMANDS,
  ...DELETED_VOLUME_COMMANDS,
  ...NETWORK_COMMANDS,
  ...NETWORK_ACCESS_COMMANDS,
  ...JOB_COMMANDS,
  ...PROJECT_COMMANDS,
  ...DEVICE_COMMANDS,
  ...TOKEN_COMMANDS,
  ...OPERATOR_COMMANDS,
  ...SIGNER_COMMANDS,
  ...RECOVERY_KEY_COMMANDS,
  ...OWNER_KEY_COMMANDS,
  DRIVER_CHECK,
  ...SIM_COMMANDS,
  ...TOOL_COMMANDS,
]

/** The aliases of every `show` command, except `config show`, which does not describe an object. */
const SHOW = ['info', 'describe', 'inspect']

/** Gives --yes to a command that can destroy something, unless its row describes that flag in its own words. */
function withYes(row: Command): Command {
  const { destroys, options = [] } = row
  if (destroys === undefined || options.some(({ flags }) => flags === YES.flags)) return row
  return { ...row, options: [...options, YES] }
}

export const COMMANDS: readonly Command[] = ROWS.map(withYes).map((row) =>
  row.name.endsWith(' show') && row.name !== 'config show'
    ? { ...row, aliases: [...(row.aliases ?? []), ...SHOW] }
    : row,
)

/** The words that begin commands, and are no commands themselves. */
export const NOUNS: Readonly<Record<string, NounRow>> = {
  peer: { summary: 'Manage the peers of the mesh', group: 'Hosts and sites', aliases: ['node'] },
  site: { summary: 'List and remove sites: groups of peers that share a LAN', group: 'Hosts and sites' },
  raft: { summary: 'Manage the Raft groups of the mesh and its sites', group: 'Hosts and sites' },
  'raft snapshot': { summary: 'Back up and restore a Raft group' },
  vm: { summary: 'Manage virtual machines and containers', group: 'Run workloads' },
  'vm replica': { summary: 'Look after the replicas that this peer holds', group: 'Protect' },
  'vm rule': {
    summary: 'Allow and deny connections of a NIC on a bridge or the LAN',
    group: 'Create and change',
  },
  'vm snapshot': {
    summary: 'Save the state of a VM under a name, and go back to it',
    group: 'Go back in time',
    withoutVerb: 'vm snapshot create',
  },
  backup: {
    summary: 'Restore, check and prune backups in a folder or a bucket',
    group: 'Run workloads',
    withoutVerb: 'vm backup',
  },
  image: { summary: 'Manage disk images', group: 'Run workloads' },
  policy: {
    summary: 'Say when a site moves VMs and puts hosts to sleep by itself',
    group: 'Room and placement',
  },
  fleet: { summary: 'Roll out the same VM to many sites', group: 'Roll out from files' },
  volume: { summary: 'Manage disks that outlive their VMs and containers', group: 'Run workloads' },
  network: { summary: 'Connect VMs across sites, and open ways in', group: 'Run workloads' },
  'network rule': { summary: 'Allow and deny connections on a network' },
  job: { summary: 'Follow and cancel long tasks', group: 'Watch' },
  alert: { summary: 'Check that alerts arrive', group: 'Watch' },
  audit: { summary: 'Check the journals of events', group: 'Access' },
  'recovery-key': { summary: 'Prepare for the loss of the office', group: 'Access' },
  'owner-key': { summary: 'Keep the one key that opens all backups', group: 'Access' },
  token: { summary: 'Manage tokens for peers, operators and viewers', group: 'Access' },
  signer: { summary: 'Make and list the keys that sites take commands from', group: 'Access' },
  project: { summary: 'Share the mesh between teams, with quotas', group: 'Access' },
  device: { summary: 'List the devices that VMs and containers can have', group: 'Run workloads' },
  mesh: { summary: 'List the meshes that this machine has logged in to', group: 'Access' },
  operator: { summary: 'Manage operators at other machines, and their roles', group: 'Access' },
  driver: { summary: 'Test programs that run workloads for Godwit', group: 'Tools' },
  sim: { summary: 'Simulate your network: what happens when it fails, and what it costs', group: 'Tools' },
  config: { summary: 'Show and check the configuration', group: 'Hosts and sites' },
}
