/** A simulated mesh with the network `shop`, and packets that walk over the plans of its hosts. */
import assert from 'node:assert/strict'
import type { RouterPlan } from '../../../../../node/drivers/network/router.ts'
import { must } from '../../../../../protocols/outcome.ts'
import { specNamed } from '../../../../../simulator/operators.ts'
import { PairMesh } from '../../failover/support.ts'

export type Vm = { readonly id: string; readonly address: string }
export const CARD = { kind: 'network', network: 'shop' }

export class RoutedMesh extends PairMesh {
  constructor(peers = [1, 1, 1]) {
    const sites = peers.map((count, at) => ({ name: 'abcdefghijklmnop'.charAt(at).repeat(2), peers: count }))
    super(sites)
    for (const { name } of sites.slice(1))
      must(this.typed(`${name}-1`, 'image.import', { name: 'base', path: 'base.raw', format: 'raw' }))
    must(this.typed('aa-1', 'network.create', { name: 'shop', subnet: '10.77.0.0/16' }))
    this.run(2_000)
  }

  add(on: string, name: string, more: object = {}): Vm {
    const spec = { ...specNamed(name), nics: [CARD], ...more }
    const { id } = must(this.typed<{ id: string }>(on, 'vm.create', { spec, start: true }))
    this.until(`${name} runs`, () => this.whereRuns(id).length > 0)
    const [first = on] = this.whereRuns(id)
    if (first !== on) this.movesTo(first, name, on)
    this.run(1_000)
    return { id, address: this.vm(on, id)?.addresses?.[0]?.address ?? '' }
  }

  plan(host: string): RouterPlan | undefined {
    return this.host(host).routers.plans.find(({ name }) => name === 'shop')
  }

  answers(host: string, name: string): readonly string[] | undefined {
    return this.plan(host)?.names[`${name}.internal`]
  }

  /** The hosts that a guest's packet passes. The last is that of the card which gets it, `nowhere` or `loop`. */
  walk(from: string, { address }: Vm): string[] {
    const path = [from]
    while (path.length < 8) {
      const plan = this.plan(path.at(-1) ?? '')
      const card = plan?.cards.find((each) => each.address === address)
      const route = plan?.routes[address]
      if (card !== undefined && (route === undefined || (path.length > 1 && card.isLeaving !== true)))
        return path
      const next = this.cluster.hosts.find(({ terms }) => terms.id === route)
      if (next === undefined) return [...path, 'nowhere']
      path.push(next.terms.name)
    }
    return [...path, 'loop']
  }

  moveLive(at: string, { id }: Vm, to: string): string {
    return must(this.typed<{ job: string }>(at, 'vm.move', { name: id, to, mode: 'live' })).job
  }

  /** Runs until the condition holds. In each ms the packets of all hosts with a router reach a card: the guest's, while it runs. */
  carries(vm: Vm, what: string, condition: () => boolean): void {
    const check = (): boolean => {
      const [runsOn] = this.whereRuns(vm.id)
      for (const { routers, terms } of this.cluster.hosts) {
        if (routers.plans.length === 0) continue
        const path = this.walk(terms.name, vm)
        const end = path.at(-1)
        assert(
          end !== 'loop' && end !== 'nowhere' && end === (runsOn ?? end),
          `before ${what}: ${path.join(' → ')}, but it runs on ${runsOn}`,
        )
      }
      return condition()
    }
    this.until(what, check, 120_000)
  }

  carriesFor(vm: Vm, ms: number): void {
    const endMs = this.world.nowMs + ms
    this.carries(vm, `${ms} ms have passed`, () => this.world.nowMs >= endMs)
  }
}
