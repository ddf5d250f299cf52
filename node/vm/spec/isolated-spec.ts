/**
 * Builds the spec of an isolated clone, which drills and `--as` start. The original spec may come from a limited site,
 * and the clone may run at a trusted one. Pure.
 *
 * Invariant: the clone gets the disks of its recovery point, and CPUs, memory and disk space. It gets nothing else that
 * its host or site has under a name. Each key of a spec has a row in the tables below, so a new key does not compile
 * until somebody has decided about it.
 */
import { refuse } from '../../../protocols/outcome.ts'
import type { SpecDisk } from '../disk-slots.ts'
import { isOfProgram } from '../runtimes.ts'
import type { VmSpec } from './spec.ts'

/**
 * A table that says for each key what the clone gets. A function returns the key's value, or undefined to leave the key
 * out.
 */
type Table<T> = {
  readonly [K in keyof T]-?: 'kept' | 'dropped' | ((value: NonNullable<T[K]>) => T[K])
}
type Container = NonNullable<VmSpec['container']>
type Mount = NonNullable<Container['mounts']>[number]

const SPEC: Table<VmSpec> = {
  // The clone keeps the following keys of the spec, because they describe the guest's own machine.
  version: 'kept',
  name: 'kept',
  machine: 'kept',
  cpus: 'kept',
  cpuLimit: 'kept',
  cpuModel: 'kept',
  memoryLimit: 'kept',
  reserve: 'kept',
  bootedFrom: 'kept',
  memoryMiB: 'kept',
  pluggedMiB: 'kept',
  pluggedCpus: 'kept',
  firmware: 'kept',
  runtime: 'kept',
  isolation: 'kept',
  arch: 'kept',
  os: 'kept',
  tpm: 'kept',
  secureBoot: 'kept',
  boot: 'kept',
  freeze: 'kept',
  watchdog: 'kept',
  applied: 'kept',
  disks: (disks) => disks.map((disk) => filtered(disk, DISK)),
  removedDisks: (disks) => disks.map((disk) => filtered(disk, DISK)),
  container: (container) => filtered(container, CONTAINER),
  sidecars: (all) =>
    Object.fromEntries(Object.entries(all).map(([name, sidecar]) => [name, filtered(sidecar, CONTAINER)])),

  // The following keys of the spec say where the clone's data may be, and whose quota it uses. They are kept because
  // they give the guest access to nothing.
  project: 'kept',
  pool: 'kept',
  labels: 'kept',
  policy: 'kept',
  // The clone serves no clients, so it belongs to no `apart` or `together` group.
  placement: ({ require }) => require && { require },

  // The following spec keys are cleared, because they would give the clone access to resources of the host or the site:
  // bridges, networks and ports, devices, secrets, workloads, other VMs.
  nics: () => [],
  tags: 'dropped',
  services: 'dropped',
  devices: 'dropped',
  mounts: 'dropped',
  pinnedBy: 'dropped',
  cloudInit: 'dropped',
  settings: 'dropped',
  dependsOn: () => [],

  // The clone exists only for inspection, and leaves nothing behind. Without an empty `protect` rule it would get the
  // site's default rule.
  protect: () => ({}),
  failover: () => 'manual',
  autostart: () => false,
  health: 'dropped',
  readyWhen: 'dropped',
  stack: 'dropped',
  uuid: 'dropped',
  barred: 'dropped',
  deletionLock: 'dropped',
  expendable: 'dropped',
}

const DISK: Table<SpecDisk> = {
  image: 'kept',
  sizeMiB: 'kept',
  media: 'kept',
  ejected: 'kept',
  bus: 'kept',
  slot: 'kept',
  mount: 'kept',
  readOnly: 'kept',
  shares: 'kept',
  seed: 'kept',
  sidecar: 'kept',
  mountable: 'kept',
  // The volume's name is dropped, because the site may have a volume of that name. The clone gets the data of the
  // recovery point as an ordinary disk.
  volume: 'dropped',
  // The disk's source image is dropped, because the clone's start would fetch that image by its id, even if the image
  // belongs to another VM.
  source: 'dropped',
}

const CONTAINER: Table<Container> = {
  entrypoint: 'kept',
  command: 'kept',
  expand: 'kept',
  env: 'kept',
  user: 'kept',
  workdir: 'kept',
  system: 'kept',
  mounts: (mounts) => mounts.flatMap(isolatedMount),
  init: 'kept',
  tty: 'kept',
  restart: 'kept',
  stopSignal: 'kept',
  stopSeconds: 'kept',
  // The clone has no health checks, for which a sidecar could wait.
  after: (all) => all.map((each) => (each.until === 'healthy' ? { ...each, until: 'started' } : each)),
  addCapabilities: 'kept',
  dropCapabilities: 'kept',
  noNewPrivileges: 'kept',
  readOnly: 'kept',
  ulimits: 'kept',
  groups: 'kept',
  shmMiB: 'kept',
  hostname: 'kept',
  localTime: 'kept',
  devices: 'dropped',
  // The following keys concern NICs, of which the clone has none.
  sysctls: 'dropped',
  hosts: 'dropped',
  nameServers: 'dropped',
  searchDomains: 'dropped',
}

const MOUNT: Table<Mount> = {
  path: 'kept',
  text: 'kept',
  expand: 'kept',
  executable: 'kept',
  tmpfs: 'kept',
  readOnly: 'kept',
  folder: 'dropped',
  subpath: 'dropped',
}

/** @throws GodwitError USAGE for the spec of a driver program, which has no recovery points unless a peer has forged one. */
export function isolatedSpec(spec: VmSpec, name: string): VmSpec {
  if (isOfProgram(spec))
    refuse({ code: 'USAGE', why: `a workload of the driver program ${spec.runtime} cannot be isolated` })
  return filtered({ ...spec, name, protect: {} }, SPEC)
}

/**
 * A folder of the host becomes an empty folder in memory, so that the container still finds its path and can write
 * there. A `subpath` whose name has an extension is probably a file, over which no folder can be mounted. The container
 * then sees what its image has.
 */
export function isolatedMount(mount: Mount): Mount[] {
  const own = filtered(mount, MOUNT)
  if (mount.folder === undefined) return [own]
  return /\.[^/]+$/.test(mount.subpath ?? '') ? [] : [{ path: own.path, tmpfs: true }]
}

/**
 * Copies an object by a table that says which keys an isolated clone keeps, drops or changes. A key without a row in
 * the table is left out.
 */
function filtered<T extends object>(from: T, table: Table<T>): T {
  const entries = Object.entries(from).flatMap(([key, value]: [string, unknown]) => {
    const row: unknown = table[key as keyof T]
    if (row === 'kept') return [[key, value]]
    const replaced = typeof row === 'function' && value !== undefined ? (row(value) as unknown) : undefined
    return replaced === undefined ? [] : [[key, replaced]]
  })
  return Object.fromEntries(entries) as T
}
