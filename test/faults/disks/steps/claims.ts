/**
 * Steps that note what users are told, and then make it come true. The steps of standbys.ts do that for "armed".
 *
 *   loss          A host or a site loses power. The lab types the command that `status` advises, and then the one that its refusal
 *                 advises. The guest must read every write that `vm list` had promised
 *   armed         The VM must start elsewhere by itself, with the same UUID, CPUs, memory and MAC addresses
 *   drained       The host loses power. Every guest must run on in the same process, and all disks and snapshots must be readable
 *   dry run       The command must have the same exit status, and change no VM that was not named. Other steps try 30 % of their
 *                 commands so. Nothing is compared after a fault, or after a refusal that passes by itself
 *   unchanged     The VM is restarted, and its spec and its QEMU are compared with its file
 *   all is well   A VM that `status` does not name runs, is armed if it is to be, and survives its host if it has a standby or replicas
 *
 * The lab removes no host and schedules no backups, so it tries neither `peer remove` nor a loss that a backup limits. To try the claims
 * more often, name these steps and `takeover-automatic` after `--more`.
 */
import { writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Answer } from '../../../../node/rpc/operations.ts'
import type { StatusView, VmView } from '../../../../node/rpc/views.ts'
import { LEASE_MS } from '../../../../protocols/limits.ts'
import { names } from '../../../../simulator/chain/checkers/health.ts'
import { isBounded } from '../../../../simulator/chain/claims/losses.ts'
import {
  type Processes,
  whyDrainIsFalse,
  type WhyFalse,
  whyLossIsFalse,
  whyNotWell,
  whySettingsDiffer,
} from '../claims.ts'
import { attemptAfterDryRun } from '../dry-runs.ts'
import { checkSnapshots } from '../exports.ts'
import type { Guest } from '../guest.ts'
import { adopt, busily, checkAll, deleteGuest, importImage, makeRoom, moveTo } from '../guests.ts'
import { exactly } from '../history.ts'
import type { Host } from '../host.ts'
import { perhapsInMerge } from '../merges.ts'
import { patiently } from '../patience.ts'
import { MIB, resized } from '../sectors.ts'
import { whyFailed, type World } from '../world.ts'
import { sprinkled } from '../writes.ts'
import { takeSnapshot } from './points.ts'
import { protect, replicate, someHolder, unprotect } from './standbys.ts'
import type { Steps } from './step.ts'

/** Longer than a lease lasts, and than an election takes. */
const WATCH_MS = 2 * LEASE_MS
/** What somebody does to a VM behind the back of its file. */
const DRIFTS = [
  'vm set VM --cpus 1',
  'vm set VM --memory 64MiB',
  'vm set VM --tag other',
  'vm protect VM --off --yes',
  'vm protect VM --every 2h --yes',
  'vm rename VM journal',
]

export const CLAIM_STEPS: Steps = {
  'loss-of-host': {
    uses: ['vm.failover'],
    cards: 2,
    async run(world, guest) {
      if (world.dice.chance(0.3)) await protect(world, guest, 'manual')
      else await replicate(world, guest, someHolder(world, guest))
      await tryLoss(world, guest, 'host', world.partnerOf(guest.host))
    },
  },
  'loss-of-site': {
    async run(world, guest) {
      const holder = world.dice.pick(world.harbour)
      await unprotect(world, guest)
      await moveTo(world, guest, world.hill)
      await replicate(world, guest, holder)
      await tryLoss(world, guest, 'site', holder)
    },
  },
  'loss-of-drained-host': { uses: ['peer.drain'], run: tryDrain },
  'dry-runs': { run: tryRefusals },
  'unchanged-file': { run: tryFile },
}

/** Tests "All is well" VM by VM, because `status` always has some problem in the lab. `status` may need some time to name a VM. */
export async function tryAllIsWell(world: World): Promise<void> {
  let verdicts: [name: string, whyFalse: WhyFalse][] = []
  const haveHeld = (): boolean => verdicts.every(([, whyFalse]) => whyFalse === false)
  await patiently('`status` to name all that is wrong', async () => {
    const at = world.harbour[0] as Host
    // The lab's drives are so small that `status` always says that they fill up, which would excuse every VM.
    const problems = (await statusAt(world, at)).problems.filter(({ kind }) => kind !== 'full-disk')
    verdicts = []
    for (const { id, name } of world.guests) {
      const { spec, vm } = await world.ask<Answer<'vm.show'>>(at, 'vm.show', { name: id })
      const { host, site } = vm
      const named = { address: `${site}/${name}`, site, host: { terms: { name: host } }, record: { name } }
      if (!problems.some((problem) => names(problem, named)))
        verdicts.push([name, whyNotWell(vm, Boolean(spec.protect?.replicas?.length))])
    }
    return haveHeld()
  }).catch((error: unknown) => {
    if (haveHeld()) throw error
  })
  for (const verdict of verdicts) world.tally.judge('all is well', ...verdict)
}

const statusAt = async (world: World, at: Host): Promise<StatusView> =>
  (JSON.parse(await world.type('status', at)) as { item: StatusView }).item

/** Reads what a protected VM would lose, and cuts the power of its host. A guest on the hill loses its whole site by that. */
async function tryLoss(world: World, guest: Guest, what: 'host' | 'site', survivor: Host): Promise<void> {
  await tryAllIsWell(world)
  await perhapsInMerge(world, guest)
  // A replica lacks this write, so a promise that is too good shows.
  await guest.write(sprinkled(world.dice, guest.disks))
  const isStopped = !(await guest.view())?.copy && world.dice.chance(0.3)
  if (isStopped) await world.type(`vm stop ${guest.id}`, guest.host)
  let view: VmView | undefined
  await patiently(`a limit to what ${guest.name} would lose with its ${what}`, async () => {
    const { items } = JSON.parse(await world.type('vm list', survivor)) as { items: VmView[] }
    view = items.find(({ id }) => id === guest.id)
    return isStopped ? view?.loss?.[what].kind === 'nothing' : isBounded(view?.loss?.[what])
  })
  const { loss, site } = view as Required<VmView>
  const toldMs = Date.now()
  const lost = guest.host
  world.note(`the lab strikes ${lost.name}; ${guest.name} is to lose ${JSON.stringify(loss?.[what])}`)
  await lost.cutPower()
  await followAdvice(world, `${site}/${guest.name}`, survivor)
  guest.host = survivor
  await guest.until(`to leave ${lost.name}`, ({ host }) => host !== lost.name)
  if (isStopped) await world.type(`vm start ${guest.id}`, guest.host)
  await guest.running()
  const found = await guest.read()
  world.tally.judge('loss', guest.name, whyLossIsFalse(loss![what], toldMs, guest.history, found))
  await guest.check('after a takeover', exactly(found))
  await world.reunite()
  await checkAll(world, 'after the lost host has returned')
  await unprotect(world, guest)
}

/** Types the command that `status` advises for a lost host or site, and then the command with `--force` that its refusal advises. */
async function followAdvice(world: World, address: string, at: Host): Promise<void> {
  let advised: string | undefined
  await patiently(`\`status\` to say how ${address} comes back`, async () => {
    const texts = (await statusAt(world, at)).problems.map(({ text }) => text).join(' ')
    // For a host with several VMs, `status` takes one of them as its example.
    const [, ofSite, ofVm] = /godwit (?:(site recover \S+ --to \S+)|(vm failover))/.exec(texts) ?? []
    advised = ofSite ?? (ofVm && `${ofVm} ${address}`)
    return advised !== undefined
  })
  await patiently(`godwit ${advised} to be taken`, async () => {
    const ran = await world.attempt(`${advised} --yes`, at)
    const [, forced] = /^godwit (.+? --force), once/.exec(ran.error?.next ?? '') ?? []
    if (forced !== undefined) await world.type(`${forced} --yes`, at)
    else if (ran.code !== 0 && !world.isPassing(ran, at))
      throw new Error(`the advised godwit ${advised} fails: ${whyFailed(ran)}`)
    return forced !== undefined || ran.code === 0
  })
}

/** The drained host has the guest or its standby. All guests have to run on without it, and all snapshots have to be readable. */
async function tryDrain(world: World, guest: Guest): Promise<void> {
  await takeSnapshot(world, guest)
  const standby = world.dice.chance(0.5) ? await protect(world, guest, 'automatic') : guest.host
  const host = world.dice.pick([guest.host, standby])
  await tryAllIsWell(world)
  await perhapsInMerge(world, guest)
  await busily(world, guest, () => world.type(`peer drain ${host.name} --move-vms`))
  const processes = async (): Promise<Processes> => {
    const views = await world.ask<VmView[]>(world.partnerOf(host), 'vm.list')
    const running = views.filter(({ state }) => state === 'running')
    const entries = world.guests.map(async ({ id, name }) => {
      const view = running.find((each) => each.id === id)
      return [name, view && (await world.host(view.host).processOf(id))] as const
    })
    return Object.fromEntries(await Promise.all(entries))
  }
  for (const each of world.guests) await each.running()
  const before = await processes()
  world.note(`the lab strikes the drained ${host.name}`)
  await host.cutPower()
  let whyFalse: WhyFalse = false
  for (const endMs = Date.now() + WATCH_MS; whyFalse === false && Date.now() < endMs; await sleep(1_000))
    whyFalse = whyDrainIsFalse(before, await processes())
  world.tally.judge('drained', host.name, whyFalse)
  await checkAll(world, `without the drained ${host.name}`)
  for (const each of world.guests) await checkSnapshots(world, each)
  await world.reunite()
  await world.type(`peer drain ${host.name} --undo`)
}

/** The commands of the other steps succeed, so this step compares the dry runs of commands that are refused. */
async function tryRefusals(world: World, guest: Guest): Promise<void> {
  const image = await importImage(world)
  const create = `--image ${image} --memory 32MiB`
  for (const line of [
    `vm create ${guest.name} ${create}`,
    `vm create ${world.newName('vm')} ${create} --disk-size 1MiB`,
    `vm create ${world.newName('vm')} ${create} --pool absent`,
    `vm create ${world.newName('vm')} --image ${image} --memory 64GiB`,
    `vm set ${guest.id} --disk-size 0=1MiB`,
    `vm set ${guest.id} --remove-disk 15 --yes`,
    `vm move ${guest.id} --to absent --yes`,
    `peer remove ${guest.host.name} --yes`,
  ]) {
    const { code } = await attemptAfterDryRun(world, line, world.dice.pick(world.harbour))
    if (code === 0) throw new Error(`godwit ${line} is not refused`)
  }
  await guest.check('after refused commands')
}

/** Makes a VM from a file and changes it by hand. Whenever `diff` or `apply` finds nothing to change, it has to be as the file says. */
async function tryFile(world: World, other: Guest): Promise<void> {
  await makeRoom(world, other)
  const name = world.newName('vm')
  const image = await importImage(world)
  const sizeMiB = 4 * world.tier.mergeMiB
  const stated = { cpus: 2, memoryMiB: 32, tags: ['books'], protect: { every: '1h' } }
  const path = world.path('vm.json')
  writeFileSync(path, JSON.stringify({ vm: name, site: 'harbour', disks: [{ image, sizeMiB }], ...stated }))
  await world.type(`apply -f ${path} --yes`)
  const guest = await adopt(world, name, exactly([resized(world.images.get(image), sizeMiB * MIB)]))
  const compare = async (command: string): Promise<void> => {
    const { spec, vm } = await world.ask<Answer<'vm.show'>>(guest.host, 'vm.show', { name: guest.id })
    const { cpus, memoryMiB } = await guest.host.settingsOf(guest.id)
    const found = { name: vm.name, cpus, memoryMiB, tags: spec.tags, protect: { every: spec.protect?.every } }
    world.tally.judge('unchanged', `${name} by ${command}`, whySettingsDiffer({ name, ...stated }, found))
  }
  const ask = async (): Promise<void> => {
    // New hardware comes with the next start.
    await world.type(`vm restart ${guest.id} --kill`, guest.host)
    await guest.running()
    if ((await world.attempt(`diff -f ${path} --detailed-exitcode`, guest.host)).code === 0)
      await compare('diff')
    const { code, err, out } = await world.mesh.godwit(guest.host.peer, ['apply', '-f', path, '--yes'])
    world.note(`${guest.host.name}$ godwit apply -f ${path} --yes: exit ${code}\n${out}${err}`)
    if (code === 0 && /unchanged/.test(out + err) && !/by hand|drift/.test(out + err)) await compare('apply')
  }
  await ask()
  for (const drift of world.dice.shuffle(DRIFTS).slice(0, 2)) {
    await world.type(drift.replace('VM', guest.id), guest.host)
    await ask()
    if (drift.startsWith('vm rename')) await world.type(`vm rename ${guest.id} ${name}`, guest.host)
    await world.type(`apply -f ${path} --overwrite --yes`, guest.host)
  }
  await ask()
  await guest.check('after its file was applied')
  await deleteGuest(world, guest)
}
