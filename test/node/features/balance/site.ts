/** A simulated site of three hosts with two cores each, whose guests are as busy as a test says, and a second site to type at. */
import { waitFor } from '../../../../node/base/routine.ts'
import type { BalanceView } from '../../../../node/rpc/operations/balance.ts'
import type { StatusView } from '../../../../node/rpc/views.ts'
import type { Plan } from '../../../../node/state/plans.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { Mesh } from '../../mesh.ts'

export const HOSTS = ['aa-1', 'aa-2', 'aa-3']

export class Site extends Mesh {
  /** Share of its CPU that a guest has always used, by name. */
  readonly busy = new Map<string, number>()
  /** Codes of events, and the values that each read of a history has asked for. */
  readonly events: string[] = []
  readonly reads: number[] = []

  constructor(others = ['bb']) {
    super([{ name: 'aa', peers: 3 }, ...others.map((name) => ({ name, peers: 1 }))], 1, 2)
    for (const host of HOSTS) {
      const { agreement, config, loadHistory, ports } = this.context(host)
      const record = ports.events.record.bind(ports.events)
      Object.assign(ports, { loadHistory: {} })
      ports.events.record = (...event) => {
        this.events.push(event[0])
        record(...event)
      }
      loadHistory.points = ({ points }) => {
        const line = (share: number) => ({
          cpu: new Float64Array(points).fill(share),
          memory: new Float64Array(points).fill(0.1),
        })
        const own = Object.values(agreement.site.state.vms).filter((vm) => vm.host === config.identity.peer)
        this.reads.push(points)
        const series = new Map([
          ['host', line(0)],
          ...own.map(({ id, name }) => [id, line(this.busy.get(name) ?? 0)] as const),
        ])
        return waitFor((done) => done(ok(series)))
      }
    }
  }

  add(name: string, host: string | undefined, spec: object = {}): this {
    const { id } = this.value<{ id: string }>('aa-1', 'vm.create', {
      spec: { ...specNamed(name), cpus: 1, ...spec },
      host,
      start: true,
      dryRun: false,
    })
    this.until(`${name} runs`, () => this.whereRuns(id).length > 0)
    return this
  }

  /** Two busy guests and an idle one on aa-1. */
  overload(policy: object): this {
    this.busy.set('web', 1).set('db', 0.9)
    return this.add('idle', 'aa-1').add('web', 'aa-1').add('db', 'aa-1').apply(policy)
  }

  apply(policy: object): this {
    this.value('bb-1', 'policy.apply', { site: 'aa', policy: { lasts: '20s', ...policy }, dryRun: false })
    return this
  }

  plan(params: object = {}): BalanceView {
    return this.value('bb-1', 'balance.plan', { site: 'aa', without: [], added: [], ...params })
  }

  status(at = 'aa-2'): StatusView {
    return this.value(at, 'status', {})
  }

  problem(kind: string, at?: string): StatusView['problems'][number] | undefined {
    return this.status(at).problems.find((each) => each.kind === kind)
  }

  plans(at = 'aa-2'): Plan[] {
    return Object.values(this.context(at).agreement.site.state.plans ?? {})
  }

  /** The steps of the first plan, once that has ended. */
  ended(at?: string): Plan['steps'] {
    for (let waited = 0; waited < 120 && this.plans(at)[0]?.endedMs === undefined; waited++) this.run(1_000)
    return this.plans(at)[0]?.steps ?? []
  }

  hostOf(name: string): string | undefined {
    const { hosts, vms } = this.context('aa-2').agreement.site.state
    return hosts[Object.values(vms).find((vm) => vm.name === name)?.host ?? '']?.name
  }

  count(code: string): number {
    return this.events.filter((each) => each === code).length
  }
}
