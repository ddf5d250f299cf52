/**
 * Phrases are the reasons that replicated state, a log or a cached answer holds. They must be the same on every member,
 * so each is a code with parameters, whose sentence is made where it is shown (`spelled`).
 *
 * The first sentence of a row is the one that the first release stored. Groups below feature level CODED_REFUSALS still
 * store it (node/state/released/refusals.ts), so it never changes. To change what people read, add or change the second
 * sentence. A new code needs a feature level (features.ts).
 */
type Row<P> = readonly [stored: (params: P) => string, shown?: (params: P) => string]
type Named = { readonly name: string }
type Device = { readonly device: string }
type Room = { readonly wanted: number; readonly free: number; readonly all: number }
type Tied = { readonly rule: string; readonly vms: string }
type Label = { readonly key: string; readonly value: string }

const row = <P = object>(...sentences: Row<P>): Row<P> => sentences

const ROWS = {
  // Phrases for STALE: what has changed, and its expected and found values
  none: row(() => 'none'),
  mesh: row(() => 'mesh'),
  'new-one': row(() => 'a new one'),
  'deleted-one': row(() => 'one deleted'),
  'site-id': row(() => 'site id'),
  'home-of': row<Named>(({ name }) => `home of ${name}`),
  'epoch-of': row<Named>(({ name }) => `epoch of ${name}`),
  'id-of': row<Named>(({ name }) => `id of ${name}`),
  'wanted-state-of': row<Named>(({ name }) => `wanted state of ${name}`),
  'generation-of': row<Named>(({ name }) => `generation of ${name}`),
  'generation-of-offer': row<Named>(({ name }) => `generation of the offer of ${name}`),
  // Phrases for RATE_LIMITED: the things of which there are too many
  'join-tokens': row(() => 'join tokens'),
  operators: row(() => 'operators'),
  'viewer-tokens': row(() => 'tokens of viewers'),
  peers: row(() => 'peers'),
  sites: row(() => 'sites'),
  'hosts-of-site': row(() => 'hosts of one site'),
  'steps-of-plans': row(() => 'moves in the open drains and batches of one site'),
  networks: row(() => 'networks'),
  'tied-vms': row(() => 'VMs with rules by site'),
  'labels-of-host': row(() => 'labels of a host'),
  'vms-of-site': row(() => 'VMs of one site'),
  // Phrases for ILLEGAL_STATE: the current state, and the state that cannot be reached
  'last-peer': row(() => 'the last peer of the mesh'),
  removed: row(() => 'removed'),
  'peer-of-mesh': row(() => 'a peer of this mesh'),
  'joined-again': row(() => 'joined again'),
  site: row<Named>(({ name }) => `site ${name}`),
  'without-peers': row(() => 'without peers'),
  'joined-by-stranger': row(() => 'joined but by one that was removed from it'),
  'being-deleted': row(() => 'being deleted'),
  moved: row(() => 'moved'),
  // Moves
  'mesh-not-founded': row(() => 'the mesh is not founded yet'),
  'other-host-named': row(() => 'another host was named'),
  'there-already': row(() => 'it is there already'),
  move: row<{ readonly m: string }>(({ m }) => `move ${m}`),
  'not-under-move': row<{ readonly m: string }>(({ m }) => `it is not under move ${m}`),
  'dependent-moves': row<Named & { readonly m: string }>(
    ({ name, m }) => `${name}, which depends on it, is under move ${m}`,
  ),
  'dependency-renamed': row<Named>(({ name }) => `${name}, which it depends on, was renamed meanwhile`),
  over: row(() => 'it is over'),
  taken: row(() => 'it was taken'),
  cancelled: row(() => 'it was cancelled'),
  'cancelled-because': row<{ readonly why: string }>(({ why }) => `it was cancelled: ${why}`),
  'by-force': row(() => 'by force'),
  'not-begun': row(() => 'its source was restarted before it began'),
  'later-move': row(() => 'a later move was taken'),
  // Why a host does not take a VM
  'no-capacity': row(() => 'has committed no capacity'),
  'out-of-sight': row(
    () => 'is not in sight',
    () => 'is unreachable',
  ),
  'no-hypervisor': row(() => 'cannot run guests: it has no hypervisor'),
  // Only earlier versions send this reason.
  'driver-not-known': row(() => 'has yet to find out by what it runs guests'),
  'other-driver': row<{ readonly driver: string; readonly wanted: string }>(
    ({ driver, wanted }) => `runs guests by ${driver}, not by ${wanted}`,
  ),
  'lacks-memory': row<Room>((room) => lacks('MiB of memory', room)),
  'lacks-cpus': row<Room>((room) => lacks('virtual CPUs', room)),
  'lacks-disk': row<Room>((room) => lacks('MiB of disk', room)),
  'not-met': row<{ readonly clause: string; readonly has: string }>(
    ({ clause, has }) => `does not meet "${clause}": ${has}`,
  ),
  'not-apart': row<Tied>(({ rule, vms }) => `does not meet "${rule}": the place is taken by ${vms}`),
  'not-together': row<Tied>(({ rule, vms }) => `does not meet "${rule}": it is away from ${vms}`),
  'no-label': row<Label>(({ key, value }) => `has no label ${key}=${value}`),
  'other-label': row<Label & { readonly own: string }>(
    ({ key, own, value }) => `has label ${key}=${own}, not ${value}`,
  ),
  'no-layout': row<{ readonly layout: number }>(({ layout }) => `does not have machine layout ${layout}`),
  'no-uefi': row(() => 'has no UEFI firmware: install the package ovmf there'),
  'no-v2': row(
    () => 'has a CPU below x86-64-v2, the default of machine layout 2: name another with --cpu-model',
  ),
  // `best` is the highest CPU level that the host supports.
  'no-cpu-level': row<{ readonly level: string; readonly best: string }>(
    ({ level, best }) => `has a CPU below ${level}: it can give ${best}`,
  ),
  'no-cpu-model': row<{ readonly model: string; readonly version: string }>(
    ({ model, version }) => `has QEMU ${version}, which does not know the CPU model ${model}`,
  ),
  'lacks-features': row<{ readonly model: string; readonly features: string }>(
    ({ features, model }) => `cannot give the CPU model ${model}: it lacks ${features}`,
  ),
  'few-address-bits': row<{ readonly wanted: number; readonly has: number }>(
    ({ has, wanted }) => `has a CPU with ${has} address bits, and the memory of the VM needs ${wanted}`,
  ),
  // `has` lists the names of the host's bridges.
  'no-bridge': row<Named & { readonly has: string }>(
    ({ name }) => `has no bridge ${name}`,
    ({ name, has }) => `has no bridge ${name}, ${has ? `only ${has}` : 'and no other'}`,
  ),
  'no-vlans': row<Named>(
    ({ name }) =>
      `has no VLANs on bridge ${name}: ip link set ${name} type bridge vlan_filtering 1 (kernels without CONFIG_BRIDGE_VLAN_FILTERING refuse it)`,
  ),
  'no-device': row<Device>(({ device }) => `has no device named ${device}`),
  'device-held': row<Device & { readonly vm: string }>(
    ({ device, vm }) => `has given device ${device} to ${vm}`,
  ),
  'device-kept': row<Device & { readonly vm: string }>(
    ({ device, vm }) =>
      `has given device ${device} to ${vm}, whose guest keeps it until it is stopped or restarted`,
  ),
  'device-fault': row<Device & { readonly why: string }>(
    ({ device, why }) => `cannot give device ${device}: ${why}`,
  ),
  'port-taken': row<{ readonly port: string }>(
    ({ port }) => `has a program that listens on ${port}, which the VM forwards`,
  ),
  'no-address': row<{ readonly address: string; readonly port: string }>(
    ({ address, port }) => `does not have the address ${address}, on which the VM forwards ${port}`,
  ),
  'name-taken': row<Named>(({ name }) => `has a VM named ${name} already`),
  'deleted-there': row(() => 'has deleted this VM: it may not return'),
  'no-key': row<{ readonly key: string }>(({ key }) => `does not know ${key} of its spec: upgrade it`),
  'not-announced': row<{ readonly key: string }>(
    ({ key }) =>
      `has not announced that it knows ${key} of the spec: it runs an older version, or was just started`,
  ),
}

const lacks = (what: string, { wanted, free, all }: Room): string =>
  `${wanted} ${what} wanted, ${free} of ${all} free`

type Rows = typeof ROWS
export type Phrase = {
  [K in keyof Rows]: { readonly say: K } & (Rows[K] extends Row<infer P> ? P : never)
}[keyof Rows]
/** A reason as a phrase (a code with parameters), or as free text from a person or from a program on the host. */
export type Words = string | Phrase

/** A value with text in place of its phrases, which are reasons in the form of a code with parameters. */
export type Spelled<T> = T extends Phrase
  ? string
  : T extends readonly (infer E)[]
    ? Spelled<E>[]
    : T extends object
      ? { [K in keyof T]: Spelled<T[K]> }
      : T

const isPhrase = (value: object): value is Phrase =>
  'say' in value && typeof value.say === 'string' && Object.hasOwn(ROWS, value.say)

/**
 * Replaces the phrases (coded reasons) in a value by text. With `stored` it uses the text of the first release, for
 * groups that store no codes.
 */
export function spelled<T>(value: T, stored = false): Spelled<T> {
  return spell(value, stored) as Spelled<T>
}

function spell(value: unknown, stored: boolean): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map((each) => spell(each, stored))
  if (isPhrase(value)) {
    const [released, shown = released] = ROWS[value.say] as unknown as Row<Phrase>
    const texts = Object.entries(value).map(([key, each]) => [
      key,
      key !== 'say' && typeof each === 'string' ? spell(heard(each), stored) : each,
    ])
    return (stored ? released : shown)(Object.fromEntries(texts) as Phrase)
  }
  // An unknown code of a newer version is shown as its own words, with spaces for the hyphens.
  if ('say' in value && typeof value.say === 'string') return value.say.replaceAll('-', ' ')
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, spell(each, stored)]))
}

/** Reads a stored reason, which is free text or the JSON of a code with parameters. */
export function heard(text: string): Words {
  if (!text.startsWith('{"say":')) return text
  try {
    return JSON.parse(text) as Phrase
  } catch {
    return text
  }
}
