/**
 * The `split` scenario with every VM on a small network. More VMs are created and deleted on both sides of the cut, so
 * that address blocks are granted in logs that a recovery discards, and run out. No address is ever given twice.
 */
import type { Answer } from '../../node/rpc/operations.ts'
import { Addresses } from '../checkers/addresses.ts'
import { specNamed } from '../operators.ts'
import type { Scenario } from '../scenario.ts'
import { runSplit, split } from './split.ts'
import type { Stage } from './split/stage.ts'

const NETWORK = { name: 'shop', subnet: '10.77.0.0/25', default: 'allow', dryRun: false }
const NICS = [{ kind: 'network', network: NETWORK.name }]

export const addresses: Scenario = {
  ...split,
  name: 'addresses',
  summary: 'no address is given twice, through cuts and recoveries',
  moments: [...split.moments, 'out of addresses', 'an address reused'],

  run(world, peers, moment) {
    const checker = new Addresses()
    const spare: string[] = []
    const { cluster, ...run } = runSplit(world, peers, moment, {
      nics: NICS,
      type: (stage) => churn(stage, spare),
    })
    return {
      ...run,
      check() {
        run.check()
        for (const host of cluster.hosts) checker.check(host)
      },
      end() {
        run.end()
        if (checker.reused > 0) moment('an address reused')
      },
    }
  },
}

function churn({ cluster, dice, moment }: Stage, spare: string[]): void {
  const at = dice.pick(cluster.hosts)
  if (!at.running) return
  if (at.node?.context.agreement.mesh.state.networks === undefined)
    return cluster.ask(at, 'network.create', NETWORK)
  const [name] = dice.chance(0.35) ? spare.splice(dice.below(spare.length), 1) : []
  if (name !== undefined) cluster.type(at, 'vm.delete', { name })
  const spec = { ...specNamed(`spare-${Math.round(cluster.world.nowMs)}`), nics: NICS }
  cluster.ask<Answer<'vm.create'>>(at, 'vm.create', { spec, start: false, dryRun: false }, (created) => {
    if (created.ok) spare.push(created.value.id)
    else if (created.failure.code === 'NO_ADDRESS') moment('out of addresses')
  })
}
