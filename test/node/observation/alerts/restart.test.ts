import test from 'ava'
import { Runner } from '../../../../node/base/routine.ts'
import { Alerts } from '../../../../node/observation/alerts/alerts.ts'
import type { Condition } from '../../../../node/observation/alerts/conditions.ts'
import type { AlertTarget } from '../../../../node/observation/alerts/target.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { World } from '../../../../simulator/world.ts'
import type { Op, Store } from '../../../../storage/store.ts'

test('an alert whose cause ends with a restart of its peer is resolved, once', (t) => {
  const world = new World(1)
  const records = new Map<string, Uint8Array>()
  const store = {
    recovered: () => [...records],
    write: (ops: Op[]) => ops.forEach((op) => op.kind === 'put' && records.set(op.key, op.value)),
  } as unknown as Store
  const sentInLife = (conditions: Condition[]): string[] => {
    const sent: string[] = []
    const send: AlertTarget['send'] = ({ text }, done) => done(ok(void sent.push(text)))
    const ports = {
      clock: world.clock(),
      events: { record() {} },
      store,
      alertTargets: [{ name: 'hook', send }],
    }
    const alerts = new Alerts(ports, {
      peerName: 'a',
      siteName: 'hill',
      conditions: () => conditions,
      duties: () => () => 'reporter',
    })
    const runner = new Runner(ports.clock)
    runner.every(10_000, () => {
      alerts.look()
      for (const delivery of alerts.deliveries) runner.run(alerts.deliver(delivery))
    })
    world.run(world.nowMs + 600_000)
    runner.stop()
    return sent
  }
  const spent: Condition = { rule: 'budget-spent', subject: 'hill', text: 'spent', holdMs: 30_000 }
  t.deepEqual([[spent], [spent], [], []].map(sentInLife), [['spent'], ['spent'], ['resolved: spent'], []])
})
