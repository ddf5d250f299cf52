/** The leader of 256 hosts and 4,000 VMs with rules: one simulated peer, whose handlers see larger logs, and hosts that answer at once. */
import { type Routine, Runner } from '../../../node/base/routine.ts'
import type { Params, RequestName } from '../../../node/rpc/operations.ts'
import type { SiteCommand } from '../../../node/state/site-machine.ts'
import type { SiteVm } from '../../../node/state/site.ts'
import { CPU_LEVELS } from '../../../node/vm/cpu-levels.ts'
import type { Rules } from '../../../node/vm/placement-rules.ts'
import { type Done, ok, type Outcome } from '../../../protocols/outcome.ts'
import { peerIdOf } from '../../../simulator/cluster.ts'
import { Mesh } from '../mesh.ts'
import type { Context } from '../../../node/features/context.ts'
import { loadHandler } from '../../../node/api/dispatch.ts'

const HOSTS = 256
const RACK = 8
const VMS = 4_000

/** VM n is on host n % 256, where it keeps all of these. */
export const rulesOfVm = (n: number): Rules => ({
  require: ['disk = ssd', `host != h${(n + 100) % HOSTS}`],
  prefer: [{ if: `rack = ${Math.floor((n % HOSTS) / RACK)}` }],
  apart: [
    { group: `tier${n % 2}-${Math.floor(n / 128)}` },
    { group: `db${n % RACK}-${Math.floor(n / 32)}`, by: 'rack' },
  ],
  together: [{ group: `shop${Math.floor(n / RACK)}`, by: 'rack' }],
})

/** Methods and getters still work on the real object, which has their private fields. */
function overlaid<T extends object>(real: T, other: object): T {
  const rest = new Proxy(real, {
    get(_, key) {
      const value: unknown = Reflect.get(real, key)
      return typeof value === 'function' ? (value.bind(real) as unknown) : value
    },
  })
  return Object.setPrototypeOf(other, rest) as T
}

function cpuMs(): number {
  const { system, user } = process.threadCpuUsage()
  return (system + user) / 1_000
}

export type Request = (context: Context) => Routine<unknown>

export const asking = (method: RequestName, params: object): Request =>
  function* (context) {
    const handle = yield* loadHandler(context, method)
    return yield* handle({ method, params: params as never, hops: 0 })
  }

export class LargeSite {
  readonly #mesh = new Mesh([1])
  readonly #context: Context
  readonly vms: SiteVm[]

  constructor() {
    const model = this.#mesh.vm('aa-1', this.#mesh.running('model', 'aa-1')) as SiteVm
    this.#mesh.run(10_000)
    const real = this.#mesh.context('aa-1')
    const { agreement, observation, ports, rpc } = real
    const ids = Array.from({ length: HOSTS }, (_, n) => peerIdOf(n))
    const byId = (like: (n: number) => object | undefined): object =>
      Object.fromEntries(ids.map((id, n) => [id, { ...like(n), id, name: `h${n}` }]))
    const peers = byId(() => agreement.mesh.state.peers[model.host])
    const hosts = byId((n) => ({
      ...agreement.site.state.hosts[model.host],
      labels: { disk: 'ssd', rack: `${Math.floor(n / RACK)}` },
    }))
    this.vms = Array.from({ length: VMS }, (_, n) => ({
      ...model,
      id: model.id.slice(0, -4) + `${n}`.padStart(4, '0'),
      name: `vm${n}`,
      host: ids[n % HOSTS] ?? '',
      spec: JSON.stringify({
        ...JSON.parse(model.spec),
        name: `vm${n}`,
        cpus: 1,
        memoryMiB: 512,
        placement: rulesOfVm(n),
      }),
    }))
    const vms = Object.fromEntries(this.vms.map((vm) => [vm.id, vm]))
    const call = (host: string, method: string, params: object, done: Done<unknown>): unknown =>
      ports.clock.after(1, () =>
        method === 'history.read'
          ? done(ok(this.#history(host, params as Params<'history.read'>)))
          : rpc.forward(model.host, { method, params, hops: 0 }, done),
      )
    const seen = observation.sample(model.host)
    const abilities = {
      machines: [1, 2, 3],
      uefi: true,
      v2: true,
      cpuLevels: [...CPU_LEVELS.keys()],
      bridges: [],
      vlans: [],
    }
    const sample = { ...seen, sample: { ...seen?.sample, abilities } }
    const state = { ...agreement.site.state, hosts, vms } as typeof agreement.site.state
    this.#context = {
      ...real,
      // No answer is kept for the next request.
      shared: overlaid(real.shared, {
        answer: (_key: string, _ms: number, find: () => Routine<unknown>) => find(),
      }),
      balance: { ...real.balance },
      ports: overlaid(ports, { loadHistory: {} }),
      rpc: overlaid(rpc, { call }),
      agreement: overlaid(agreement, {
        mesh: overlaid(agreement.mesh, { state: { ...agreement.mesh.state, peers } }),
        site: overlaid(agreement.site, {
          state,
          rehearse: (command: SiteCommand) => agreement.site.rehearse(command, state),
        }),
      }),
      observation: overlaid(observation, {
        sample: () => sample,
        liveness: overlaid(observation.liveness, { stateOf: () => 'alive', reaches: () => true }),
      }),
    }
  }

  /** The answer, and the longest turn of the event loop in ms of this thread's CPU time. */
  time(request: Request): { outcome: Outcome<unknown>; longestMs: number } {
    const { world } = this.#mesh
    const answers: Outcome<unknown>[] = []
    const done: Done<unknown> = (outcome) => void answers.push(outcome)
    world.after(0, () => new Runner(this.#context.ports.clock).run(request(this.#context), done))
    let lastMs = cpuMs()
    let longestMs = 0
    while (answers[0] === undefined)
      world.run(world.nowMs + 10, () => {
        const nowMs = cpuMs()
        longestMs = Math.max(longestMs, nowMs - lastMs)
        lastMs = nowMs
      })
    return { outcome: answers[0], longestMs }
  }

  #history(host: string, { measures, points }: Params<'history.read'>): object {
    const line = Object.fromEntries(measures.map((key) => [key, Array.from({ length: points }, () => 20)]))
    const own = this.vms.filter((vm) => vm.host === host).map(({ id }) => id)
    return { series: Object.fromEntries(['host', ...own].map((id) => [id, line])) }
  }
}
