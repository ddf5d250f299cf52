/** The loops of alerts on a simulated peer. */
import test from 'ava'
import type { AlertTarget } from '../../../../node/observation/alerts/target.ts'
import { failed, ok } from '../../../../protocols/outcome.ts'
import { formed } from '../../features/monitoring/shops.ts'

test('a target that fails is tried again after growing pauses, and its failures are recorded', (t) => {
  const { cluster, node, pass } = formed()
  const { config, loops, ports } = node.context
  const triedMs: number[] = []
  const send: AlertTarget['send'] = (_, done) => {
    triedMs.push(ports.clock.nowMs())
    done(triedMs.length < 3 ? failed({ code: 'USAGE', why: 'refused' }) : ok(undefined))
  }
  const alerts = { diskFullDays: 0, vmStarts: 0, lostMinutes: 1, clockMinutes: 0 }
  Object.assign(config, { alerts })
  Object.assign(ports, { alertTargets: [{ name: 'hook', send }] })
  cluster.network.cutSite('kiosk')
  pass(600_000)
  t.deepEqual(
    triedMs.slice(0, 3).map((ms) => Math.round((ms - (triedMs[0] ?? 0)) / 1_000)),
    [0, 10, 70],
  )
  t.like(loops.failures().get('alert-delivery'), { why: 'refused', count: 2, isFailing: false })
})
