/** The routers of a simulated host. They carry no packets: tests read their plans, which outlive the peer. */
import { hash } from 'node:crypto'
import type { RouterFault, RouterPlan, Routers } from '../../node/drivers/network/router.ts'
import type { Clock } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { ok } from '../../protocols/outcome.ts'
import { steered } from '../../node/drivers/network/steering.ts'

export class SimRouters {
  plans: readonly RouterPlan[] = []
  /** The faults that the routers report, which tests set. */
  faults: readonly RouterFault[] = []
  readonly #laptopSecrets = new Map<string, string>()

  port(clock: Clock, peer: PeerId, tunnels: { left(): void }): Routers {
    const port: Routers = {
      apply: (plans, done) => {
        const wasLast = this.plans.length > 0 && plans.length === 0
        this.plans = plans
        if (wasLast) tunnels.left()
        clock.after(1, () => done(ok(undefined)))
      },
      steer: (network, address, to) => {
        this.plans = this.plans.map((plan) => (plan.id === network ? steered(plan, address, to) : plan))
      },
      probe: (_network, _probe, done) => void clock.after(1, () => done(ok({ state: 'open', rttMs: 1 }))),
      removeAll: (done) => port.apply([], done),
      laptopKey: (network) => hash('sha256', port.laptopSecret(network), 'base64'),
      laptopSecret: (network) =>
        this.#laptopSecrets.get(network) ?? hash('sha256', `${peer} ${network}`, 'base64'),
      setLaptopSecret: (network, secret, done) => {
        this.#laptopSecrets.set(network, secret)
        clock.after(1, () => done(ok(undefined)))
      },
      faults: () => this.faults,
    }
    return port
  }
}
