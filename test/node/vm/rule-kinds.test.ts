/** How a VM's protection rule is combined with its site's, and how commands change one kind of it. */
import test from 'ava'
import { merge } from '../../../node/vm/spec/changed-spec.ts'
import { specChangesFor } from '../../../node/vm/protection/rule-changes.ts'
import { KINDS } from '../../../node/vm/protection/protection.ts'
import { type Kind, missedKinds, partsOf, ruleInForce } from '../../../node/vm/protection/rule-kinds.ts'
import {
  type OwnProtection,
  ownProtection,
  type Protection,
  type RuleChange,
} from '../../../node/vm/spec/spec-protection.ts'

const isNear = (target: string): boolean => target === 'heron'
const nightly = (to: string) => ({ to, via: 'harbour/quay', every: '1d' })
const SITE: Protection = {
  every: '1h',
  keep: '2d',
  replicas: ['hill'],
  rpo: '0',
  remoteRpo: '5m',
  backups: [nightly('/site')],
}

function changed(own: OwnProtection | undefined, change: RuleChange, site = SITE, mayInherit = true) {
  const shown = { spec: { name: 'web', protect: own }, protect: ruleInForce(own, site, isNear) }
  const { protect } = specChangesFor(shown, change, { site, isNear, mayInherit })
  return protect === null ? undefined : ownProtection.parse(merge(own, protect))
}

const CHANGES: readonly (readonly [Kind, RuleChange])[] = [
  ['points', { changes: { every: '1m' } }],
  ['points', { changes: { every: null } }],
  ['replicas', { changes: { replicas: ['cove'] } }],
  ['replicas', { changes: { replicas: null } }],
  ['standby', { changes: { rpo: '0' } }],
  ['standby', { changes: { rpo: null } }],
  ['backups', { addBackup: nightly('/usb') }],
]
const SITES: readonly Protection[] = [{}, { keep: '9d', replicas: ['hill'], rpo: '30s' }, SITE]

test('in any three changes, each leaves the other kinds and the lifetime of points as they are', (t) => {
  const walk = (
    own: OwnProtection | undefined,
    site: Protection,
    mayInherit: boolean,
    left: number,
  ): void => {
    const before = partsOf(ruleInForce(own, site, isNear), isNear)
    for (const [kind, change] of CHANGES) {
      const next = changed(own, change, site, mayInherit)
      const after = partsOf(ruleInForce(next, site, isNear), isNear)
      const what = JSON.stringify({ site, own, change })
      t.deepEqual({ ...after, [kind]: 0 }, { ...before, [kind]: 0 }, what)
      t.is(after.points.keep, before.points.keep, what)
      if (!mayInherit) t.is(next?.inherit ?? next?.without, undefined, what)
      if (left > 1) walk(next, site, mayInherit, left - 1)
    }
  }
  for (const site of SITES) for (const mayInherit of [true, false]) walk(undefined, site, mayInherit, 3)
})

test("a rule that a command writes follows the site's later rule in all other kinds", (t) => {
  for (const [kind, change] of CHANGES) {
    const own = changed(undefined, change, {})
    const inForce = partsOf(ruleInForce(own, SITE, isNear), isNear)
    for (const other of KINDS.filter((each) => each !== kind))
      t.deepEqual(inForce[other], partsOf(SITE, isNear)[other], `${other} after ${JSON.stringify(change)}`)
  }
})

test('each kind and each repository can be turned off, also against a later rule of the site', (t) => {
  const off = changed(undefined, { changes: { every: null, replicas: null, rpo: null } }, {})
  t.deepEqual(off, { inherit: true, without: ['points', 'replicas', 'standby'] })
  t.deepEqual(ruleInForce(off, SITE), { backups: SITE.backups })
  t.deepEqual(ruleInForce(changed(off, { removeBackup: '/site' }), SITE), {})
  t.deepEqual(ruleInForce(changed(undefined, { reset: 'off' }), SITE), {})
  t.is(changed(off, { inherit: true }), undefined)
})

test('the end of the only backup leaves no rule, and a return to the default leaves the backups', (t) => {
  const own = changed(undefined, { addBackup: nightly('/usb') })
  t.is(changed(own, { removeBackup: '/usb' }), undefined)
  t.deepEqual(changed(changed(own, { changes: { every: '1m' } }), { reset: 'default' }), own)
})

test('the preferred standby and the replicas at other sites do not replace each other', (t) => {
  const site = { replicas: ['hill'], rpo: '5m' }
  const own = changed(undefined, { changes: { rpo: '0', replicas: ['heron'] } }, site)
  t.deepEqual(own, { inherit: true, rpo: '0', replicas: ['heron'] })
  t.deepEqual(ruleInForce(own, site, isNear), { replicas: ['heron', 'hill'], rpo: '0', remoteRpo: '5m' })
  t.deepEqual(changed(own, { changes: { replicas: ['cove'] } }, site)?.replicas, ['heron', 'cove'])
})

test('a rule without `inherit` replaces the rule of its site, also after a change, until it is settled', (t) => {
  const own = { backups: [nightly('/usb')] }
  t.deepEqual([ruleInForce(own, SITE), ruleInForce({}, SITE)], [own, {}])
  const hourly = changed(own, { changes: { every: '1h' } })
  t.deepEqual(hourly, { ...own, every: '1h' })
  t.deepEqual(missedKinds(hourly, SITE, isNear), ['replicas', 'standby', 'backups'])
  t.deepEqual(missedKinds(changed(hourly, { changes: { replicas: null } }), SITE, isNear), [
    'standby',
    'backups',
  ])
  const kept = changed(hourly, { inherit: false })
  t.deepEqual([ruleInForce(kept, SITE), missedKinds(kept, SITE, isNear)], [hourly, []])
})

test('a mistake in a change reaches the checks of the spec', (t) => {
  for (const changes of [{ evry: '1h' }, { replicas: 'hill' }, { backups: 1 }, { every: 'often' }])
    t.throws(() => changed(undefined, { changes }), undefined, JSON.stringify(changes))
  t.like(changed(undefined, { changes: { rpo: '5m' } }, {}), { rpo: '5m' })
})
