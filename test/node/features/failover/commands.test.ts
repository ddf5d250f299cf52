/** What operators type and read for a synchronous copy: the real program, on simulated peers. */
import test from 'ava'
import { copiedSpec } from '../../../../node/vm/spec/copied-spec.ts'
import { revivedSpec } from '../../../../node/vm/spec/revived-spec.ts'
import { withImpliedKeys } from '../../../../node/vm/protection/rule-changes.ts'
import { parseSpec } from '../../../../node/vm/spec/spec-text.ts'
import type { VmSpec } from '../../../../node/vm/spec/spec.ts'
import { must } from '../../../../protocols/outcome.ts'
import { simulated } from '../../../pairs/simulated.ts'
import type { Stage } from '../../../pairs/stage.ts'
import { long } from '../../../tier.ts'

const specWith = (rule: string): VmSpec =>
  must(
    parseSpec(`name: web\ndisks: [{image: a}]\nfailover: automatic\nprotect: {${rule}}`, 'web.yaml'),
  ) as VmSpec

const typist =
  (stage: Stage, peer: string) =>
  async (line: string): Promise<string> => {
    const { code, err, out } = await stage.type({ peer }, line.split(' '))
    return `exit ${code}\n${err}${out}`
  }

test('0, "0" and 0s are one rpo', (t) => {
  for (const written of ['0', '"0"', '0s']) {
    const spec = specWith(`rpo: ${written}`)
    t.deepEqual(spec.protect, { rpo: '0' })
  }
  t.throws(() => specWith('rpo: 5'), { message: /write 0, or a duration/ })
})

test('replicas keep their age limit when the synchronous copy ends', (t) => {
  const rule = { rpo: '0', replicas: ['hill'], remoteRpo: '30s' }
  t.deepEqual(withImpliedKeys(rule, { rpo: null }), { rpo: '30s', remoteRpo: null })
  t.like(withImpliedKeys(rule, { rpo: '1h' }), { rpo: '1h' })
  t.like(withImpliedKeys(rule, { rpo: null, replicas: null }), { rpo: null })
  t.like(withImpliedKeys(rule, { rpo: null, replicas: [] }), { rpo: null })
})

test('an isolated copy gets no standby, and a VM from a backup keeps its own without its replicas', (t) => {
  const spec = specWith('rpo: 0, replicas: [hill], remoteRpo: 5m')
  t.like(copiedSpec(spec, 'drill', true), { failover: 'manual' })
  t.deepEqual(copiedSpec(spec, 'drill', true).protect, {})
  const mesh = {
    macOf: () => '',
    hadSeed: false,
    hasVm: () => false,
    hasHolder: () => false,
    hasPeer: () => false,
    hasSite: () => false,
  }
  t.deepEqual(revivedSpec('aa-1', spec, mesh).spec.protect, { rpo: '0' })
})

long('vm protect returns once the VM is armed, and nothing ends its copy by the way', (t) =>
  simulated(async (stage) => {
    const near = typist(stage, 'harbour-2')
    const far = typist(stage, 'hill-1')
    t.regex(await near('vm create web --image guest --failover automatic'), /^exit 2.*with --rpo 0/s)
    await near('vm create web --image guest --host harbour-1')
    t.regex(await near('vm set web --failover automatic'), /^exit 2.*vm protect web --rpo 0 --failover/s)
    await stage.linger()
    t.regex(
      await far('vm protect harbour/web --rpo 0s --replica harbour-3 --failover automatic'),
      /^exit 0.*vm start harbour\/web --force.*web is armed: harbour-3 takes it over.*rpo: +0\n/s,
    )
    for (let round = 0; round < 6; round++) await stage.linger()
    t.notRegex(await near('vm points web'), /schedule/)
    for (const flags of ['--none', '--default', '--rpo off', '--no-standby --rpo 1m'])
      t.regex(await near(`vm protect web ${flags} --yes`), /^exit 2.*vm set web --failover manual/s, flags)
    t.regex(await near('vm protect web --replica hill --remote-rpo 15s'), /^exit 0.*remote rpo: +15s/s)
    await stage.until('a replica', async () =>
      ((await far('vm replica list')) + (await typist(stage, 'hill-2')('vm replica list'))).includes('web'),
    )
    t.regex(await near('vm protect web --no-replicas --yes'), /^exit 0.*copy of web stays.*rpo: +0\n/s)
    t.regex(await near('vm set web --failover manual --yes'), /^exit 0.*in sync: each flushed write/s)
    t.regex(await near('vm protect web --rpo off --yes'), /^exit 0.*copy of web ends/s)

    await near('site protect --every 1h')
    t.regex(await near('vm create shop --image guest --rpo 0'), /^exit 0.*shop is in sync/s)
    t.regex(await near('vm protect shop'), /every: +1h.*rpo: +0\n/s)
    t.regex(await near('vm list'), /FAILOVER.*shop.*not armed, in sync on harbour-\d: its failover is not/s)
    t.regex(await near('status'), /keeps its majority after any one failure/)
    t.regex(await near('site protect --rpo 0'), /^exit 0.*rpo: +0\n/s)
    t.regex(await near('vm create db --image guest --failover automatic'), /^exit 0.*db is armed/s)
    t.regex(await near('site protect --none --yes'), /^exit 2.*vm set db --failover manual/s)
  }),
)

long('vm protect says why a VM is not armed, and fails when no host can hold the copy', (t) =>
  simulated(async (stage) => {
    const near = typist(stage, 'harbour-1')
    const far = typist(stage, 'hill-1')
    for (const name of ['web', 'db']) await near(`vm create ${name} --image guest`)
    await near('vm move web --to hill')
    t.regex(
      await far('vm protect web --rpo 0 --failover automatic'),
      /^exit 0.*is in sync.*web is not armed: .*Add a witness/s,
    )
    await near('vm move db --to hill/hill-1')
    t.regex(await far('peer drain hill-2'), /^exit 0/)
    t.regex(await far('vm protect db --rpo 0'), /^exit 4.*db has no synchronous copy: no host can hold/s)
  }),
)
