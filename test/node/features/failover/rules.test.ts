/**
 * The pure rules of a pair, in states that only rare orders of events reach. The scenario `leases` plays such orders on
 * whole peers.
 */
import test from 'ava'
import * as host from '../../../../node/features/failover/pairing/host-rules.ts'
import * as standby from '../../../../node/features/failover/pairing/standby-rules.ts'
import type { Recovery } from '../../../../node/state/recovery.ts'
import type { SiteVm } from '../../../../node/state/site.ts'
import type { Epoch } from '../../../../protocols/epoch.ts'
import { TAKE_LED_MS, TAKE_MS } from '../../../../protocols/limits.ts'
import type { Pair } from '../../../../protocols/pairs.ts'
import type { PairNote } from '../../../../storage/pair-records.ts'

const EPOCH: Epoch = [0, 1, 0, 1]
const LATER: Epoch = [0, 1, 0, 2]
const TERMS = { epoch: EPOCH, n: 5, standby: 'b', copy: 'copy', reserves: true }
const PAIR: Pair = { ...TERMS, state: 'armed', generation: 0 }
const ARMING = { epoch: EPOCH, n: 5 }
const LEASE = { ...ARMING, generation: 0, standby: 'b' }
const UNLEASED: PairNote = { ...TERMS, vm: 'web', state: 'synced', incarnation: 0 }
const DISARMING: PairNote = { ...UNLEASED, n: 6, state: 'behind', lease: LEASE }
const LINK = { state: 'paired', tracks: 'copy', isFenced: true } as const

/** A log that was recovered, and to which these hosts have yet to report. */
const recovered = (...unheard: string[]): { recovery: Recovery } => ({
  recovery: { generation: 1, unheard: Object.fromEntries(unheard.map((id) => [id, true])) },
})

/** What the host `a` sees of a VM that is armed, with `b` as its standby. */
const AT_HOST: host.Sight = {
  vm: 'web',
  epoch: EPOCH,
  incarnation: 0,
  note: { ...UNLEASED, state: 'armed', lease: LEASE },
  generation: 0,
  isPlaced: true,
  agreed: PAIR,
  link: LINK,
  standby: 'b',
  copy: 'copy',
  reserves: true,
  whyAlone: undefined,
  whyNotArmed: undefined,
  isSettled: true,
  isFenced: true,
  isWaived: false,
  isInDoubt: false,
  lacksDisks: false,
}

/** Returns the kinds of the host's next steps. A write is given as the state of the new note, and the number of its lease. */
const stepsAfter = (changes: Partial<host.Sight>): string[] =>
  host
    .stepsOf({ ...AT_HOST, ...changes })
    .map((step) =>
      step.kind === 'write' ? `${step.note.state}, lease ${step.note.lease?.n ?? 'none'}` : step.kind,
    )

const BROKEN = { note: DISARMING, link: { ...LINK, state: 'broken' } } as const
const DISARMED: Pair = { ...PAIR, n: 6, state: 'behind' }

const HOST_CASES: Record<string, [changes: Partial<host.Sight>, steps: string[]]> = {
  'does nothing for an armed VM': [{}, []],
  'proposes to arm a VM only once its guest has a fence': [
    { agreed: { ...PAIR, n: 4, state: 'synced' }, isFenced: false },
    [],
  ],
  'keeps a broken link until the log has disarmed the VM': [BROKEN, ['propose']],
  'drops a lease that the log has disarmed': [{ ...BROKEN, agreed: DISARMED }, ['behind, lease none']],
  'asks for a waiver if only a recovered log has disarmed the VM': [
    { ...BROKEN, agreed: DISARMED, generation: 1 },
    ['ask-waiver'],
  ],
  'drops a lease that the standby has waived': [
    { ...BROKEN, generation: 1, isWaived: true },
    ['behind, lease none'],
  ],
  'keeps the lease of an older epoch while its guest runs': [
    { epoch: LATER, agreed: undefined },
    ['behind, lease 5'],
  ],
  'drops the lease of an older epoch that a restored folder has brought back': [
    { epoch: LATER, agreed: undefined, incarnation: 1 },
    ['armed, lease none'],
  ],
  'with a restored folder takes on the lease that the log has': [
    { note: UNLEASED, incarnation: 1 },
    ['behind, lease 5'],
  ],
  'with a restored folder takes on the lease of terms that may still arrive': [
    { note: UNLEASED, agreed: { ...PAIR, state: 'synced' }, incarnation: 1 },
    ['behind, lease 6'],
  ],
  'lifts no fence while it is in doubt': [{ note: UNLEASED, isInDoubt: true }, []],
}

for (const [title, [changes, steps]] of Object.entries(HOST_CASES))
  test(`a host ${title}`, (t) => {
    t.deepEqual(stepsAfter(changes), steps)
  })

for (const [age, note] of [
  ['a note from before the lease', UNLEASED],
  ['no note', undefined],
] as const)
  test(`a host with a restored log and ${age} is in doubt until the other hosts have reported`, (t) => {
    const sight = { incarnation: 1, link: LINK, note }
    t.true(host.isInDoubt(sight, recovered('b'), 'a'))
    t.false(host.isInDoubt(sight, recovered('a'), 'a'))
  })

const recordWith = (pair: Pair): SiteVm => ({ host: 'a', epoch: EPOCH, pair }) as SiteVm
const NOTE = { vm: 'web', epoch: EPOCH, incarnation: 0, generation: 0, index: 0 }
const WAIVER = { ...ARMING, generation: 0 }
const TAKING = { ...NOTE, bar: { ...WAIVER, takes: 'copy' } }

/** What the standby `b` sees of an armed VM whose lease has ended. */
const AT_STANDBY: standby.Sight = {
  self: 'b',
  site: {},
  index: 0,
  record: recordWith(PAIR),
  note: NOTE,
  copy: 'copy',
  hasGrant: false,
  silentMs: TAKE_MS,
  ledMs: TAKE_LED_MS,
}

const TAKE_CASES: Record<string, [changes: Partial<standby.Sight>, isDue: boolean]> = {
  'whose lease has ended': [{}, true],
  'again after an attempt that has failed': [{ note: TAKING }, true],
  'whose lease still lasts': [{ silentMs: TAKE_MS - 1 }, false],
  'in a recovered log': [{ site: recovered() }, false],
  'after its folder was restored': [{ note: undefined }, false],
  'whose lease it has waived': [{ note: { ...NOTE, bar: WAIVER } }, false],
  'whose lease it had waived before a forced takeover failed': [
    { note: { ...NOTE, bar: { ...TAKING.bar, isWaived: true } } },
    false,
  ],
  'that it has tried to take from another copy': [
    { note: { ...NOTE, bar: { ...WAIVER, takes: 'older' } } },
    false,
  ],
}

for (const [title, [changes, isDue]] of Object.entries(TAKE_CASES))
  test(`a standby ${isDue ? 'takes' : 'does not take'} a VM ${title}`, (t) => {
    t.is(standby.isTakeDue({ ...AT_STANDBY, ...changes }), isDue)
  })

/** `epoch` is both the highest epoch that the standby knows, and the epoch of the asking host's grant. */
const WAIVER_CASES: Record<string, [changes: Partial<standby.Sight>, epoch: Epoch, isWaived: boolean]> = {
  'of a VM that its host has restored since': [{}, LATER, true],
  'of a VM that it has taken': [{ hasGrant: true }, LATER, false],
  'under which it may have proposed a takeover': [{ note: TAKING }, EPOCH, false],
  'once only a forced takeover can still succeed': [
    { note: TAKING, record: recordWith(DISARMED) },
    EPOCH,
    true,
  ],
  'once the log of its takeover has given way': [{ note: TAKING, site: recovered() }, EPOCH, true],
}

for (const [title, [changes, epoch, isWaived]] of Object.entries(WAIVER_CASES))
  test(`a standby ${isWaived ? 'waives' : 'does not waive'} a lease ${title}`, (t) => {
    t.is(standby.mayWaive({ ...AT_STANDBY, ...changes }, ARMING, epoch, epoch), isWaived)
  })

test('a copy stays while its standby has a grant that the log has lost', (t) => {
  const { standby: _, ...pair } = PAIR
  const isDeleted = (hasGrant: boolean): boolean =>
    standby.isNeedless({ ...AT_STANDBY, record: recordWith(pair), hasGrant }, false)
  t.deepEqual([isDeleted(true), isDeleted(false)], [false, true])
})
