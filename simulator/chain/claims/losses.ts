/**
 * Tests what `vm list` says that VMs would lose. A host or a whole site is destroyed, its VMs are brought back as the
 * manual says, and each guest must find the writes that were promised.
 */
import type { VmView } from '../../../node/rpc/views.ts'
import { siteGroupOf } from '../../../node/state/genesis.ts'
import type { Loss } from '../../../node/vm/protection/loss.ts'
import type { SimHost } from '../../host.ts'
import type { Chain } from '../chain.ts'
import { isDrill } from '../checkers/changes.ts'
import { describe, follows, type Stamp } from '../checkers/data.ts'
import { recoverLog } from '../faults.ts'
import { officeOf, POLL_MS, until } from '../operator.ts'
import { OFFICE, PLACES, type Vm } from '../shops.ts'

/** The time after which the mesh counts a silent host as lost, and standbys have taken over what they can. */
const LOST_MS = 40_000
const BOOT_MS = 40_000
/** A write that began this long before a recovery point was acknowledged before it. */
const ACKNOWLEDGED_MS = 1_000

type Promised = { readonly vm: Vm; readonly loss: Loss; readonly write: Stamp | undefined }

export const isBounded = (loss: Loss | undefined): loss is Loss =>
  loss?.kind === 'nothing' || loss?.kind === 'since'

export async function tryLosses(chain: Chain): Promise<void> {
  const { shops, terminals, told } = chain
  const dice = shops.world.random('losses')
  const what = dice.chance(0.4) ? 'site' : 'host'
  const claims = (await told.vms()).flatMap((view) => promisedOf(chain, view, what))
  if (claims.length === 0) return
  const { host, site } = dice.pick(claims).vm
  const hosts = what === 'site' ? shops.up(site) : [host]
  for (const each of hosts) chain.strike(each, 'death', LOST_MS)
  await terminals.sleep(LOST_MS)
  for (const claim of claims.filter(({ vm }) => hosts.includes(vm.host))) await compare(chain, claim)
}

function promisedOf({ data, shops }: Chain, view: VmView, what: 'host' | 'site'): Promised[] {
  const vm = shops.vms().get(view.id)
  const loss = view.loss?.[what]
  if (vm === undefined || vm.site === OFFICE || isDrill(vm.spec) || !isBounded(loss)) return []
  const { world } = shops
  const ageMs = world.clock().wallMs() - Date.parse(loss.at ?? '')
  const keptUntilMs = loss.kind === 'since' ? world.nowMs - ageMs - ACKNOWLEDGED_MS : Infinity
  let write = data.lastOf(vm.id)
  while (write !== undefined && write.atMs > keptUntilMs) write = write.after
  return [{ vm, loss, write }]
}

async function compare(chain: Chain, { loss, vm, write }: Promised): Promise<void> {
  const { data, shops, terminals, told } = chain
  const heir = (): Vm | undefined =>
    shops
      .vms()
      .values()
      .find(({ host, id, record }) => !shops.dead.has(host) && (id === vm.id || record.name === forkOf(vm)))
  if (vm.spec.policy === 'pinned') await release(chain, vm, '--policy autonomous')
  if (loss.from === 'standby' && vm.spec.placement?.require?.some((rule) => rule.startsWith('host!=')))
    await release(chain, vm, '--require none')
  const refusals: string[] = []
  for (const [at, line] of waysBack(chain, vm, loss)) {
    if (heir() !== undefined) break
    refusals.push(await typeAsAdvised(chain, at, line))
    await terminals.sleep(POLL_MS)
  }
  const back = heir()
  const said = `it was to lose ${loss.kind === 'since' ? `the writes since ${loss.at}` : 'nothing'}`
  if (back === undefined)
    return told.judge('loss', vm.address, `${said}, but does not come back: ${refusals.join(' ')}`)
  if (back.record.wanted === 'stopped') await chain.type(officeOf(chain), `vm start ${back.id}`)
  await until(chain, BOOT_MS, () => shops.guestOf(back) !== undefined)
  // A VM that may not run, such as one that is barred, does not show its disk.
  if (shops.guestOf(back) === undefined) return
  await terminals.sleep(POLL_MS)
  const isKept = follows(data.lastOf(back.id), write)
  told.judge('loss', vm.address, !isKept && `${said}, but lacks ${describe(write)}`)
}

/** Types a command, and once more after it has stopped the VM that its refusal names. Returns the last refusal. */
async function typeAsAdvised(chain: Chain, at: SimHost, line: string): Promise<string> {
  const { err } = await chain.type(at, line)
  const [, stop] = /try: godwit (vm stop \S+) frees the port/.exec(err) ?? []
  if (stop === undefined) return err
  await chain.type(at, stop)
  return (await chain.type(at, line)).err
}

/** Drops the setting that forbids a VM's takeover, and first does what the refusal of that advises. */
async function release(chain: Chain, { address, site }: Vm, flag: string): Promise<void> {
  const { shops, terminals } = chain
  const [survivor] = shops.up(site)
  if (survivor === undefined) return
  const line = `vm set ${address} ${flag}`
  if (!(await chain.type(survivor, line)).err.includes('godwit raft recover')) return
  recoverLog(shops, survivor, siteGroupOf({ siteName: site }))
  await terminals.sleep(LOST_MS)
  await chain.type(survivor, line)
}

const forkOf = ({ record }: Vm): string => `${record.name}-back`

/** Returns the commands that bring a VM back from the copy that was named, in the order in which they are tried. */
function waysBack(chain: Chain, vm: Vm, { from }: Loss): [SimHost, string][] {
  const { address, id, site } = vm
  const office = officeOf(chain)
  const [survivor] = chain.shops.up(site)
  const sites = [...new Set([survivor ?? office, ...chain.shops.up()].map(({ terms }) => terms.site))]
  const fork = `--as ${forkOf(vm)}`
  // A copy from a backup is made at the site where the command is typed, and the VM's rules may exclude the office.
  const desks = new Set([office, ...sites.flatMap((each) => chain.shops.up(each).slice(0, 1))])
  if (from === 'backup')
    return placesByAge(chain, id).flatMap((place) =>
      [...desks].map((at): [SimHost, string] => [
        at,
        `backup restore ${place} ${address} ${fork} --plain --yes`,
      ]),
    )
  return [
    [survivor ?? office, `vm failover ${address} --force --yes`],
    ...sites.map((to): [SimHost, string] => [
      office,
      `vm failover ${address} ${fork} --to ${to} --force --yes`,
    ]),
  ]
}

/** Returns the repositories that have backups of a VM, beginning with the one that has the newest. */
function placesByAge({ shops }: Chain, vm: string): string[] {
  const newestIn = (place: string): number =>
    Math.max(
      0,
      ...shops.cluster.places.backupsIn(place).map(({ point }) => (point.vm === vm ? point.atMs : 0)),
    )
  return PLACES.filter((place) => newestIn(place) > 0).toSorted((a, b) => newestIn(b) - newestIn(a))
}
