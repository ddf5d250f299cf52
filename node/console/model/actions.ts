/**
 * Lists all that the console may do: the commands with their flags, and the operations that it may read. `godwit ui`
 * refuses everything else. The table holds only names. Hints, choices and defaults come from the commands (../forms.ts).
 */
import type { Method } from '../../rpc/operations.ts'

export type Action = {
  /** The operation that the operator must be allowed to request. Otherwise the console does not offer the command. */
  readonly needs: Method
  /** The allowed flags without their hyphens, separated by spaces. `tpm` also allows `--no-tpm`. */
  readonly flags?: string
}

const PLACEMENT = 'require prefer apart together other-sites'
const MACHINE = `memory cpus disk-size nic forward volume pool project autostart deletion-lock health device folder tag service ${PLACEMENT}`
const QEMU = 'cdrom bus os tpm secure-boot boot watchdog cpu-model'
const CONTAINER = 'env entrypoint user workdir isolation reserve-memory reserve-cpus cap-add'
const RULE = 'every keep replica rpo remote-rpo off replicas standby none'

export const ACTIONS = {
  'vm create': {
    needs: 'vm.create',
    flags: `image disk site host start firmware ssh-key ${MACHINE} ${QEMU}`,
  },
  run: { needs: 'vm.create', flags: `image site host start ${MACHINE} ${CONTAINER}` },
  'vm set': {
    needs: 'vm.set',
    flags: `${MACHINE} ${QEMU} ${CONTAINER} image add-disk remove-disk remove-nic remove-volume eject unset-env policy ssh-key user-data now if-digest`,
  },
  'vm rule add': { needs: 'vm.set', flags: 'from to port protocol at nic' },
  'vm rule remove': { needs: 'vm.set', flags: 'nic' },
  'vm rule default': { needs: 'vm.set', flags: 'nic' },
  apply: { needs: 'vm.create', flags: 'file pull prune dry-run' },
  'vm rename': { needs: 'vm.set' },
  'vm start': { needs: 'vm.start', flags: 'boot' },
  'vm stop': { needs: 'vm.stop', flags: 'kill' },
  'vm restart': { needs: 'vm.restart', flags: 'kill boot' },
  'vm pause': { needs: 'vm.pause' },
  'vm resume': { needs: 'vm.resume' },
  'vm copy': { needs: 'vm.copy', flags: 'point start' },
  'vm delete': { needs: 'vm.delete', flags: 'purge' },
  'vm undelete': { needs: 'vm.undelete' },
  'vm purge': { needs: 'vm.purge' },
  'vm move': { needs: 'vm.move', flags: 'to mode cutover-window max-downtime bwlimit check map-bridge' },
  'vm console': { needs: 'vm.console', flags: 'take vnc' },
  'vm protect': { needs: 'vm.protect', flags: `${RULE} failover default inherit detach` },
  'vm snapshot create': { needs: 'vm.snapshot', flags: 'description memory' },
  'vm snapshot restore': { needs: 'vm.restore' },
  'vm snapshot delete': { needs: 'vm.snapshot.delete' },
  'vm restore': { needs: 'vm.restore', flags: 'point as' },
  'vm files': { needs: 'vm.files', flags: 'point from' },
  'vm failover': { needs: 'vm.failover', flags: 'to as force early' },
  'vm backup': { needs: 'backup.create', flags: 'to every at keep drill check off' },
  'backup restore': { needs: 'backup.restore', flags: 'at point as' },
  'backup verify': { needs: 'backup.verify' },
  'backup drill': { needs: 'backup.drill', flags: 'check' },
  'backup disconnect': { needs: 'backup.disconnect' },
  'image import': { needs: 'image.import', flags: 'checksum replace' },
  'image rm': { needs: 'image.remove' },
  'image prune': { needs: 'image.prune' },
  'image locations': { needs: 'image.locations' },
  'volume create': { needs: 'volume.create', flags: 'size project' },
  'volume delete': { needs: 'volume.delete', flags: 'purge' },
  'volume undelete': { needs: 'volume.undelete' },
  'volume purge': { needs: 'volume.purge' },
  'network create': { needs: 'network.create', flags: 'subnet default project' },
  'network delete': { needs: 'network.delete' },
  'network rule add': { needs: 'network.rule.add', flags: 'from to port protocol at' },
  'network rule remove': { needs: 'network.rule.remove', flags: 'if-rule' },
  'network publish': { needs: 'network.publish', flags: 'port host' },
  'network unpublish': { needs: 'network.unpublish', flags: 'host' },
  'peer drain': { needs: 'peer.drain', flags: 'move-vms to undo move-back' },
  'peer wake': { needs: 'peer.wake' },
  'site protect': { needs: 'site.protect', flags: `${RULE} backup at drill ping backups share-secrets` },
  'site witness': { needs: 'site.witness', flags: 'remove' },
  'site recover': {
    needs: 'site.recover',
    flags: 'to drill force early recover-mesh publish-ports map-bridge',
  },
  'site evacuate': { needs: 'site.evacuate', flags: 'to map-bridge bwlimit' },
  'site return': { needs: 'site.return', flags: 'map-bridge bwlimit' },
  'token create': { needs: 'token.create', flags: 'site expiry trusted limited' },
  'fleet pause': { needs: 'fleet.steer' },
  'fleet resume': { needs: 'fleet.steer', flags: 'site' },
  'fleet promote': { needs: 'fleet.steer' },
  'fleet rollback': { needs: 'fleet.rollback' },
  'job show': { needs: 'job.show' },
  'job cancel': { needs: 'job.cancel' },

  // These commands only read. Problems advise them.
  'vm logs': { needs: 'vm.logs' },
  'vm show': { needs: 'vm.show', flags: 'output' },
  'vm points': { needs: 'point.list' },
  'vm list': { needs: 'vm.list', flags: 'filter output' },
  'peer list': { needs: 'peer.list', flags: 'filter output' },
  'peer show': { needs: 'peer.show' },
  'volume show': { needs: 'volume.show' },
  'fleet status': { needs: 'fleet.status' },
  'fleet show': { needs: 'fleet.site', flags: 'site' },
  'raft health': { needs: 'raft.health', flags: 'group' },
  plan: { needs: 'balance.plan' },
  df: { needs: 'df', flags: 'peer' },
  events: { needs: 'events', flags: 'vm peer site level since' },
} as const satisfies Record<string, Action>

export type CommandName = keyof typeof ACTIONS

/** The operations that `GET /read/OPERATION` serves. None of them changes anything. */
export const READS = [
  'vm.show',
  'vm.addresses',
  'vm.logs',
  'vm.user-data',
  'point.list',
  'history',
  'events',
  'peer.show',
  'host.abilities',
  'df',
  'site.witnesses',
  'image.list',
  'volume.list',
  'deleted.list',
  'network.list',
  'network.show',
  'backup.places',
  'backup.list',
  'fleet.status',
  'fleet.site',
  'job.list-all',
  'job.show',
] as const satisfies readonly Method[]

export type ReadName = (typeof READS)[number]
