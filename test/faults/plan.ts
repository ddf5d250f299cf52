/** Which fault strikes at which step of a move: every pair of the two tables that is possible, in an order drawn by a seed. */
import { random } from '../../simulator/random.ts'

export type Mode = 'live' | 'cold'
export type End = 'source' | 'destination'
/** Whose log decides the move. */
export type Scope = 'site' | 'mesh'

type Step = {
  readonly at: End
  /** What is about to happen there, as `atStep` names it (breakpoints.ts). */
  readonly step: string
  readonly modes: readonly Mode[]
  /** Where a QEMU runs then. */
  readonly guests: readonly End[]
  /** Only moves between sites have it. */
  readonly scope?: Scope
}

const BOTH: readonly Mode[] = ['live', 'cold']
const LIVE: readonly Mode[] = ['live']
const COLD: readonly Mode[] = ['cold']
const HERE: readonly End[] = ['source']
const TWICE: readonly End[] = ['source', 'destination']

/** In the order in which a move has them. */
export const STEPS: readonly Step[] = [
  { at: 'source', step: 'propose reserve', modes: BOTH, guests: HERE, scope: 'mesh' },
  { at: 'source', step: 'propose intend', modes: BOTH, guests: HERE, scope: 'mesh' },
  { at: 'source', step: 'propose mark', modes: BOTH, guests: HERE },
  { at: 'source', step: 'send seed', modes: BOTH, guests: HERE },
  { at: 'destination', step: 'pull', modes: BOTH, guests: HERE },
  { at: 'destination', step: 'send seeded', modes: BOTH, guests: HERE },
  { at: 'source', step: 'guest update', modes: BOTH, guests: HERE },
  { at: 'source', step: 'block-export-add', modes: BOTH, guests: HERE },

  { at: 'source', step: 'send make-ready', modes: LIVE, guests: HERE },
  { at: 'destination', step: 'ready', modes: LIVE, guests: HERE },
  { at: 'destination', step: 'migrate-set-capabilities', modes: LIVE, guests: TWICE },
  { at: 'destination', step: 'migrate-incoming', modes: LIVE, guests: TWICE },
  { at: 'destination', step: 'send awaiting', modes: LIVE, guests: TWICE },
  { at: 'source', step: 'guest send-memory', modes: LIVE, guests: TWICE },
  { at: 'source', step: 'migrate-set-parameters', modes: LIVE, guests: TWICE },
  { at: 'source', step: 'migrate', modes: LIVE, guests: TWICE },
  // The guest is paused from here on.
  { at: 'source', step: 'migrate-continue', modes: LIVE, guests: TWICE },
  { at: 'destination', step: 'nbd-server-stop', modes: LIVE, guests: TWICE },
  { at: 'destination', step: 'change record', modes: LIVE, guests: TWICE },

  { at: 'source', step: 'guest stop', modes: COLD, guests: HERE },
  { at: 'source', step: 'system_powerdown', modes: COLD, guests: HERE },
  { at: 'source', step: 'guest capture', modes: COLD, guests: [] },
  { at: 'source', step: 'promise', modes: LIVE, guests: TWICE },
  { at: 'source', step: 'promise', modes: COLD, guests: [] },
  { at: 'source', step: 'send hand-over', modes: LIVE, guests: TWICE },
  { at: 'source', step: 'send offer', modes: COLD, guests: [] },
  { at: 'destination', step: 'prepare', modes: COLD, guests: [] },
  { at: 'destination', step: 'take', modes: LIVE, guests: TWICE },
  { at: 'destination', step: 'take', modes: COLD, guests: [] },
  { at: 'source', step: 'release', modes: LIVE, guests: TWICE },
  { at: 'source', step: 'release', modes: COLD, guests: [] },
  { at: 'destination', step: 'cont', modes: LIVE, guests: ['destination'] },
  { at: 'destination', step: 'qmp_capabilities', modes: COLD, guests: ['destination'] },
  { at: 'destination', step: 'send running', modes: BOTH, guests: ['destination'] },
]

type Fault = {
  readonly does: 'kill' | 'stop' | 'cut'
  readonly what: 'peer' | 'QEMU' | 'keeper' | 'leader' | 'link'
  /** For the leader of the group whose log decides: either end, or the third peer. */
  readonly of?: End
}

const ends: readonly End[] = ['source', 'destination']
export const FAULTS: readonly Fault[] = [
  ...ends.flatMap((of): Fault[] => [
    { does: 'kill', what: 'peer', of },
    { does: 'stop', what: 'peer', of },
    { does: 'kill', what: 'QEMU', of },
    { does: 'stop', what: 'QEMU', of },
    { does: 'kill', what: 'keeper', of },
    { does: 'cut', what: 'link', of },
  ]),
  { does: 'kill', what: 'leader' },
  { does: 'stop', what: 'leader' },
]

export type Injection = {
  readonly mode: Mode
  readonly scope: Scope
  readonly step: Step
  readonly fault: Fault
  /** Until it is repaired. */
  readonly forMs: number
}

/** The longest outlasts the timeouts of both ends, the others do not. */
const FOR_MS = [300, 2_000, 2_000, 13_000]

/** @param mode Both when undefined. */
export function plan(seed: number, count: number, mode?: Mode): Injection[] {
  const dice = random(seed, 'faults')
  const modes = mode === undefined ? BOTH : [mode]
  const all = STEPS.flatMap((step) =>
    step.modes
      .filter((each) => modes.includes(each))
      .flatMap((each) =>
        FAULTS.filter(
          ({ what, of }) =>
            (what !== 'QEMU' && what !== 'keeper') || (of !== undefined && step.guests.includes(of)),
        ).map((fault) => ({ mode: each, step, fault })),
      ),
  )
  const drawn: Injection[] = []
  while (drawn.length < count)
    for (const each of dice.shuffle(all).slice(0, count - drawn.length)) {
      const scope = each.step.scope ?? dice.pick(['site', 'mesh'] as const)
      drawn.push({ ...each, scope, forMs: dice.pick(FOR_MS) })
    }
  // One mesh serves all injections of a scope.
  return drawn.toSorted((a, b) => a.scope.localeCompare(b.scope))
}

export const nameOf = ({ mode, scope, step, fault, forMs }: Injection): string => {
  const { does, what, of = '' } = fault
  const target = `${does} ${of} ${what}`.replace('  ', ' ')
  const isPassing = does !== 'kill' || what === 'peer' || what === 'leader'
  return `${mode} ${scope}  ${step.at}: ${step.step}  ${target}${isPassing ? ` for ${forMs / 1_000} s` : ''}`
}
