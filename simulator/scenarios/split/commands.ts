/**
 * Issues random operator commands on running peers, at any moment, on any host and about any VM. Most are moves, or
 * commands that can race with a move. The only restriction is that enough peers remain for a mesh.
 */
import { showPlans } from '../../../node/toolkit/jobs/plan-view.ts'
import type { Answer, Method } from '../../../node/rpc/operations.ts'
import type { Rules } from '../../../node/vm/placement-rules.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import type { Acknowledged } from '../../checkers/acknowledged.ts'
import { WATCHED_GROUP } from '../../checkers/apart.ts'
import type { Cluster } from '../../cluster.ts'
import { BASE_IMAGE } from '../../guest.ts'
import type { SimHost } from '../../host.ts'
import { specNamed } from '../../operators.ts'
import type { Random } from '../../random.ts'

export type Desk = {
  readonly cluster: Cluster
  readonly dice: Random
  readonly acknowledged: Acknowledged
  readonly nics?: readonly object[] | undefined
}

type Typed = { readonly params: object; readonly answered?: (outcome: Outcome<unknown>) => void }

type Command = {
  /** How often the command is issued, relative to the other commands. */
  readonly weight: number
  /** Returns the command's parameters, or `undefined` if there is nothing to apply the command to. */
  type(desk: Desk, at: SimHost): Typed | undefined
}

/** The modes of moves. Cold moves are included because they have more steps at which something can fail. */
const MODES = ['auto', 'cold'] as const
/** The names of VMs. There are only a few, so that two operators sometimes choose the same name. */
const NAMES = ['web', 'db', 'mail', 'wiki', 'git', 'chat', 'cache', 'proxy']
/** Limits on removing peers, so that the remaining peers keep a majority and no site becomes empty. */
const REMOVED_MAX = 1
const SITE_PEERS_MIN = 3

function pickVm({ acknowledged, dice }: Desk): string | undefined {
  return acknowledged.vms.size === 0 ? undefined : dice.pick([...acknowledged.vms.keys()])
}

const pickGroup = ({ dice }: Desk): string => dice.pick(['mesh', 'site'])

function pickJob({ cluster, dice }: Desk): string | undefined {
  const jobs = cluster.hosts.flatMap(({ node }) =>
    node === undefined ? [] : [...node.context.jobs.list(), ...showPlans(node.context)],
  )
  const running = new Set(jobs.filter(({ state }) => state === 'running').map(({ id }) => id))
  return running.size === 0 ? undefined : dice.pick([...running])
}

function want(desk: Desk, wanted: 'running' | 'stopped', more: object): Typed | undefined {
  const name = pickVm(desk)
  return name === undefined
    ? undefined
    : { params: { name, ...more }, answered: desk.acknowledged.wants(name, wanted) }
}

/** Builds a command about a random VM that changes neither where the VM runs nor whether it is meant to run. */
const about =
  (more: object) =>
  (desk: Desk): Typed | undefined => {
    const name = pickVm(desk)
    return name === undefined ? undefined : { params: { name, ...more } }
  }

const always = (params: object) => (): Typed => ({ params })

/** Returns random placement rules. Most rules leave a VM several hosts, so that moves stay frequent. */
function drawRules({ cluster, dice }: Desk): Rules {
  const { name, site } = dice.pick(cluster.hosts).terms
  return dice.pick<Rules>([
    { otherSites: true },
    { otherSites: true, prefer: [{ if: `site = ${site}`, weight: 200 }] },
    { prefer: [{ if: `host = ${name}`, weight: 200 }] },
    { require: [dice.pick([`host != ${name}`, 'rack != 1'])] },
    { together: [{ group: 'shop', by: dice.pick(['host', 'rack', 'site']) }] },
    { apart: [{ group: 'db', by: dice.pick(['host', 'rack', 'site']) }] },
  ])
}

/**
 * Moves drained VMs back to their host, with the requests that `peer drain --undo --move-back` sends after ending the
 * drain.
 */
function moveBack({ cluster }: Desk, at: SimHost, to: string): void {
  cluster.ask<Answer<'peer.drained'>>(at, 'peer.drained', { name: to }, (drained) => {
    const names = drained.ok ? drained.value.vms.map(({ id }) => id) : []
    if (names.length > 0) cluster.ask(at, 'vm.move-batch', { names, to, mode: 'auto', isEager: false })
  })
}

const COMMANDS: Partial<Record<Method, Command>> = {
  'vm.create': {
    weight: 6,
    type(desk, at) {
      const { acknowledged, cluster, dice } = desk
      const name = dice.pick(NAMES)
      const apart = [{ group: WATCHED_GROUP, by: dice.chance(0.75) ? 'host' : 'site' }]
      const rules = dice.chance(0.7) && {
        placement: { ...drawRules(desk), ...(dice.chance(0.8) && { apart }) },
      }
      const { name: host, site } = dice.pick(cluster.hosts).terms
      const where = dice.chance(0.4) && dice.pick([{ site }, { site: 'auto' }, { host }])
      return {
        params: {
          spec: { ...specNamed(name), ...rules, ...(desk.nics && { nics: desk.nics }) },
          start: dice.chance(0.8),
          ...where,
        },
        answered: (outcome) => {
          if (!outcome.ok) return
          const created = outcome.value as Answer<'vm.create'>
          acknowledged.created(created.id, name, created.site ?? at.terms.site)
        },
      }
    },
  },
  'vm.start': { weight: 3, type: (desk) => want(desk, 'running', {}) },
  'vm.stop': { weight: 3, type: (desk) => want(desk, 'stopped', { kill: desk.dice.chance(0.2) }) },
  // A restart also starts a VM that is off, so the VM is expected to run afterwards.
  'vm.restart': { weight: 0.5, type: (desk) => want(desk, 'running', { kill: true }) },
  'vm.reset': { weight: 0.2, type: about({}) },
  'vm.pause': { weight: 0.2, type: about({}) },
  'vm.resume': { weight: 0.5, type: about({}) },
  'vm.set': {
    weight: 1.5,
    type: (desk) =>
      about({
        changes: desk.dice.chance(0.3) ? { cpus: 1 + desk.dice.below(2) } : { placement: drawRules(desk) },
      })(desk),
  },
  'vm.delete': {
    weight: 1,
    type(desk) {
      const name = pickVm(desk)
      if (name === undefined) return undefined
      desk.acknowledged.deletes(name)
      // `force` is derived from the VM's id. Drawing a random number for it would change the runs of seeds that
      // reproduce known faults.
      return { params: { name, force: /[0-9]$/.test(name) } }
    },
  },
  'vm.move': {
    weight: 16,
    type(desk) {
      const name = pickVm(desk)
      const { name: peer, site } = desk.dice.pick(desk.cluster.hosts).terms
      if (name === undefined) return undefined
      return { params: { name, to: desk.dice.pick([peer, site, 'auto']), mode: desk.dice.pick(MODES) } }
    },
  },
  'vm.move-batch': {
    weight: 1,
    type(desk) {
      const { cluster, dice } = desk
      const names = [pickVm(desk), pickVm(desk), pickVm(desk)].filter((name) => name !== undefined)
      const to = dice.pick([dice.pick(cluster.hosts).terms.site, 'auto'])
      return names.length === 0
        ? undefined
        : { params: { names, to, mode: dice.pick(MODES), isEager: dice.chance(0.3) } }
    },
  },
  'balance.start': {
    weight: 1,
    type: ({ dice }) => ({ params: { even: dice.chance(0.7), cold: dice.chance(0.5) } }),
  },
  'policy.apply': {
    weight: 1,
    type: ({ dice }) => ({
      params: {
        policy: {
          mode: dice.pick(['recommend', 'confirm', 'auto', 'auto']),
          even: dice.chance(0.5),
          spare: dice.chance(0.3),
          coldMoves: dice.chance(0.5),
          rest: '10s',
        },
        dryRun: false,
      },
    }),
  },
  'policy.rollback': { weight: 0.3, type: () => ({ params: { dryRun: false } }) },
  'job.cancel': {
    weight: 4,
    type(desk) {
      const name = pickJob(desk)
      return name === undefined ? undefined : { params: { name, force: desk.dice.chance(0.25) } }
    },
  },
  'peer.drain': {
    weight: 2,
    type(desk, at) {
      const { cluster, dice } = desk
      const { name } = dice.pick(cluster.hosts).terms
      if (dice.chance(0.5)) return { params: { name, ...(dice.chance(0.7) && { moveTo: 'auto' }) } }
      const peers = Object.values(at.node?.context.agreement.mesh.state.peers ?? {})
      const drained = peers.find(({ draining }) => draining)?.name ?? name
      return { params: { name: drained, undo: true }, answered: () => moveBack(desk, at, drained) }
    },
  },
  'peer.label': {
    weight: 1,
    type: ({ cluster, dice }) => ({
      params: {
        name: dice.pick(cluster.hosts).terms.name,
        ...dice.pick([{ set: { rack: '1' } }, { set: { rack: '2' } }, { remove: ['rack'] }]),
      },
    }),
  },
  'peer.remove': {
    weight: 1,
    type({ cluster, dice, acknowledged }) {
      const { name, site } = dice.pick(cluster.hosts).terms
      const isTooMany =
        (acknowledged.removed.size >= REMOVED_MAX || !acknowledged.mayRemove) &&
        !acknowledged.removed.has(name)
      if (isTooMany || cluster.hostsOf(site).length < SITE_PEERS_MIN) return undefined
      acknowledged.removed.add(name)
      return { params: { name: `${site}/${name}`, force: dice.chance(0.5) } }
    },
  },
  // `site.remove` is always refused, because every site still has peers.
  'site.remove': {
    weight: 0.1,
    type: ({ cluster, dice }) => ({
      params: { name: dice.pick(cluster.hosts).terms.site, force: dice.chance(0.5) },
    }),
  },
  'raft.transfer': {
    weight: 1,
    type: (desk) => ({
      params: { group: pickGroup(desk), to: desk.dice.pick(desk.cluster.hosts).terms.name },
    }),
  },
  'raft.snapshot.save': {
    weight: 1,
    type: (desk) => ({ params: { group: pickGroup(desk), path: 'group.snap' } }),
  },
  'token.create': { weight: 1, type: always({}) },
  'token.revoke': {
    weight: 1,
    type({ dice }, { node }) {
      const tokens = Object.keys(node?.context.agreement.mesh.state.tokens ?? {})
      return tokens.length === 0 ? undefined : { params: { name: dice.pick(tokens) } }
    },
  },
  'image.import': { weight: 1, type: always(BASE_IMAGE) },
  'image.pull': { weight: 0.5, type: always({ name: 'base' }) },
  'image.verify': { weight: 0.2, type: always({ name: 'base' }) },
  'image.export': { weight: 0.2, type: always({ name: 'base', path: 'out.raw' }) },
  'image.pin': {
    weight: 0.5,
    type: ({ dice }) => ({ params: { name: 'base', undo: dice.chance(0.5) } }),
  },
  'image.copies.set': {
    weight: 0.3,
    type: ({ dice }) => ({ params: { name: 'base', copies: dice.pick([1, 2, 3]) } }),
  },
  'image.rename': {
    weight: 0.2,
    type: ({ dice }) => ({
      params: dice.pick([
        { name: 'base', to: 'root' },
        { name: 'root', to: 'base' },
      ]),
    }),
  },
  'image.remove': { weight: 0.2, type: always({ name: 'base' }) },
  'image.prune': { weight: 0.5, type: ({ dice }) => ({ params: { force: dice.chance(0.3) } }) },
  'image.kept.delete': {
    weight: 0.5,
    type({ acknowledged, dice }, { disks }) {
      const copies = disks.keptCopies()
      if (copies.length === 0) return undefined
      const { name, vm } = dice.pick(copies)
      acknowledged.deletedCopies.add(vm)
      return { params: { name, force: dice.chance(0.3) } }
    },
  },
}

const ROWS = Object.entries(COMMANDS) as [Method, Command][]
const WEIGHT = ROWS.reduce((sum, [, { weight }]) => sum + weight, 0)

/** Issues one random command on a random host whose peer is running. */
export function typeOne(desk: Desk): void {
  const { cluster, dice } = desk
  const up = cluster.hosts.filter(({ running }) => running)
  if (up.length === 0) return
  const at = dice.pick(up)
  let left = dice() * WEIGHT
  const row = ROWS.find(([, { weight }]) => (left -= weight) < 0)
  if (row === undefined) return
  const [method, command] = row
  const typed = command.type(desk, at)
  if (typed !== undefined) cluster.type(at, method, typed.params, typed.answered)
}
