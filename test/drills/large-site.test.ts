/** Planning holds the event loop for 50 ms at most, with 256 hosts and 4,000 VMs that have five rules each. */
import test from 'ava'
import { findRooms } from '../../node/features/monitoring/balance-status.ts'
import { findBreaches } from '../../node/features/placement/rule-checks.ts'
import type { SiteVm } from '../../node/state/site.ts'
import { specNamed } from '../../simulator/operators.ts'
import { asking, LargeSite, type Request, rulesOfVm } from '../node/placement/large-site.ts'

const TURN_MS_MAX = 50
/** The best one counts: any of them may compile code, or collect the garbage of another. */
const RUNS_MAX = 5

const site = new LargeSite()

/** Of eight VMs that stay in one rack. */
function groupMove(first: number, bytes: number): Request {
  const { epoch, host: from, id: vm, name, spec } = site.vms[first] as SiteVm
  const followers = site.vms
    .slice(first + 1, first + 8)
    .map((each) => ({ id: each.id, name: each.name, spec: each.spec, bytes }))
  return asking('move.check', { vm, name, spec, epoch, from, host: null, bytes: 0, followers })
}

const spec = { ...specNamed('new'), placement: { ...rulesOfVm(8), apart: [{ group: 'tier0-1' }] } }
const REQUESTS: readonly (readonly [string, Request, refusal?: string])[] = [
  ['the broken rules in status', findBreaches],
  ['vm show', asking('vm.show', { name: 'vm9' })],
  ['vm create', asking('vm.create', { spec, start: true, dryRun: true })],
  [
    'vm set',
    asking('vm.set', { name: 'vm9', changes: { placement: { require: ['rack = 3'] } }, dryRun: true }),
  ],
  ['peer label', asking('peer.label', { name: 'h9', set: { rack: '5' }, remove: [], dryRun: true })],
  ['the move of a group', groupMove(8, 0)],
  ['a group that fits nowhere', groupMove(16, 2 ** 50), 'NO_HOST'],
  ['capacity', asking('capacity.read', {})],
  ['plan', asking('balance.plan', { without: ['h9'], added: [] })],
  ['vm explain', asking('vm.explain', { name: 'vm9' })],
  ['vm create, with load', asking('vm.create', { spec, start: true, dryRun: true })],
  ['the room in status', findRooms],
]

for (const [title, request, refusal] of REQUESTS)
  test.serial(title, (t) => {
    t.timeout(600_000)
    const turns: number[] = []
    while (turns.length < RUNS_MAX && Math.min(...turns) > TURN_MS_MAX) {
      const { longestMs, outcome } = site.time(request)
      t.is(outcome.ok ? undefined : (outcome.failure.code as string), refusal)
      turns.push(Math.ceil(longestMs))
    }
    t.log(`longest turn of each run: ${turns.join(', ')} ms`)
    t.true(Math.min(...turns) <= TURN_MS_MAX)
  })
