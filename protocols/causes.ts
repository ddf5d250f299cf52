/**
 * A cause is the code of a reason, with its parameters. It is given where the reason arises, and is sent beside the
 * sentence. Programs decide by the cause, so a sentence may be reworded or cut. Each code has its advice in
 * node/features/monitoring/problems/advice.ts.
 *
 * A new code needs no feature level, because an earlier version reads it as `unknown`. A released code keeps its name
 * and its parameters. A parameter must not be a measurement, because other sites learn of each change at once.
 */
import { optional, record, type RecordOf, text } from './shape.ts'

const word = text(256)

/** The parameters of each cause, keyed by the cause's code. */
const PARAMETERS = {
  // These codes say why a host cannot take a VM. They are in the order of what their remedies cost (`cheapestFirst`): a
  // change of a host, then a change of the VM, and then stopping another VM for its port.
  drained: {},
  'disk-full': {},
  'no-folder': {},
  unwritable: {},
  'no-label': { label: word, value: word },
  'other-label': { label: word },
  'not-apart': {},
  'not-together': {},
  'not-met': {},
  'no-device': {},
  /** A forwarded port is taken. `vm` is the VM that has the port, if that is known. */
  'port-in-use': { port: word, vm: optional(word) },
  resting: {},
  'store-full': {},
  'pool-covered': {},
  'no-room': {},
  /** The host lacks something that the VM needs, such as a program or a kind of CPU. */
  'host-lacks': {},
  /** The host lacks a bridge. `other` is a bridge that it has. */
  'no-bridge': { bridge: word, other: optional(word) },
  pinned: {},
  // These codes apply to any reason.
  /** The reason needs no advice of its own. `failure` is the code of its error, if it is an error. */
  other: { failure: optional(word) },
  /** The cause comes from a later version, or cannot be read. */
  unknown: {},
  /** The reason ends by itself, or when a host answers again. */
  temporary: {},
  // These codes say why a VM does not run.
  barred: {},
  'passed-on': {},
  'deletion-lost': {},
  'maybe-elsewhere': {},
  'awaits-vm': { vm: word },
  'disks-lost': {},
  'copy-lost': {},
  'step-hangs': {},
  sealed: {},
  'no-image': { image: word },
  /** The guest is paused. `by` is a `PauseReason` of the drivers. */
  paused: { by: word },
  // These codes say why a VM is not protected as its rule asks.
  'catching-up': {},
  'needs-restart': {},
  'no-standby': {},
  'no-witness': {},
  'silent-voter': {},
  'few-voters': {},
  'no-third-site': {},
  'no-holder': {},
  /** The VM has left the limited site `site`, which gets no replica until `site return`. */
  'held-replica': { site: word },
  /** The limited site `site` has no role at the site `at`. */
  'site-limited': { site: word, at: word },
  // These codes concern fleets and refused requests.
  'outside-fleet': {},
  /** A fleet is held at a site whose VMs may come back from a backup. */
  'awaits-restore': {},
  unproven: {},
  'boot-unseen': {},
  'spec-outdated': {},
  'spec-busy': {},
  'bad-disk': {},
  'is-folder': {},
  'copy-timeout': {},
  'site-unreachable': {},
}

export type CauseCode = keyof typeof PARAMETERS
/** A code with its parameters. `host` is the name of the host that the cause concerns, where the reason names a host. */
export type Cause<C extends CauseCode = CauseCode> = {
  [K in C]: { readonly code: K; readonly host?: string } & RecordOf<(typeof PARAMETERS)[K]>
}[C]
/** The cause codes that need no parameter. */
export type BareCode = { [K in CauseCode]: { code: K } extends Cause<K> ? K : never }[CauseCode]

/** A sentence for people, and its cause for programs. */
export type Reason<Text = string> = { readonly why: Text; readonly cause: Cause }

export const because = <const Text>(cause: Cause | BareCode, why: Text): Reason<Text> => ({
  why,
  cause: typeof cause === 'string' ? ({ code: cause } as Cause) : cause,
})

/** Puts a host's name before a reason such as "is draining", and into its cause. */
export const atHost = (host: string, { cause, why }: Reason): Reason =>
  because({ ...cause, host }, `${host} ${why}`)

/** The most causes of hosts in one refusal, which has to fit into a frame. */
const HOST_CAUSES_MAX = 8
const CODES = Object.keys(PARAMETERS)

/** Selects, among the causes for which hosts have refused a VM, those with the cheapest remedies, in that order. */
export const cheapestFirst = (causes: readonly Cause[]): Cause[] =>
  causes.toSorted((a, b) => CODES.indexOf(a.code) - CODES.indexOf(b.code)).slice(0, HOST_CAUSES_MAX)

/** Validates a cause from another peer. It never throws, because a cause only informs. */
export function readCause(value: unknown): Cause {
  const code = (value as Partial<Cause> | null)?.code
  if (typeof code !== 'string' || !Object.hasOwn(PARAMETERS, code)) return { code: 'unknown' }
  try {
    return record({ code: word, host: optional(word), ...PARAMETERS[code] })(value, 'cause') as Cause
  } catch {
    return { code: 'unknown' }
  }
}
