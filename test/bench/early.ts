/**
 * A Debian server with PostgreSQL starts on an empty host while its disk still crosses a slow link. Each boot is timed from its command
 * until the database's first commit. All boots have the same disk, QEMU and virtual machine (early/setting.ts).
 *
 *   local      the disk is on the host                                              early/stock.ts
 *   qemu       stock QEMU streams a compressed qcow2 file over NBD                  early/stock.ts
 *   early      `vm failover --early`                                                early/ours.ts
 *   recorded   the same, after a drill has recorded the order of the boot's reads   early/ours.ts
 *   command    three more such starts, each until its command returns               early/ours.ts
 *   faults     a small guest commits rows through cuts, kills and power cuts        early/faults.ts
 */
import { grownServerImage } from '../guest/server-image.ts'
import { findMeans } from '../lab/link.ts'
import { type Bench, lower, median, type Options, type Row } from './bench.ts'
import { measureFaults } from './early/faults.ts'
import { measureOurs } from './early/ours.ts'
import { type Boot, describeBoot, LINK } from './early/setting.ts'
import { bootLocally, bootStreaming } from './early/stock.ts'

const MIB = 1024 ** 2
const GIB = { full: 20, quick: 1 }
const FAULTS = { full: 20, quick: 4 }
const BOOTS = ['local', 'qemu', 'early', 'recorded'] as const
type BootName = (typeof BOOTS)[number]
type Boots = Partial<Record<BootName, Boot>>

const COMMANDS = ['command', 'command', 'command'] as const
const COMMAND_S = { must: 8, aim: 3 }
const OVER_QEMU = { must: 0.8, aim: 0.4 }
const OVER_LOCAL_S = { early: { must: 90, aim: 45 }, recorded: { must: 45, aim: 15 } }

export const early: Bench = async (options) => {
  const { only = '', print, quick } = options
  const means = findMeans()
  if (means.kind === 'loopback')
    return { rows: [], impossible: true, note: `no link between sites here: ${means.why}` }
  const size = quick ? 'quick' : 'full'
  const gib = Number(options.gib ?? GIB[size])
  if (!Number.isInteger(gib) || gib < 0) throw new Error('--gib needs a whole number')
  const isChosen = (name: string): boolean => only.split(',').some((each) => name.startsWith(each))

  const { boots, commandsS } = await measureBoots([...COMMANDS, ...BOOTS].filter(isChosen), gib, print)
  const rows = bootRows(boots)
  if (commandsS.length > 0) rows.push(lower('command', 'command_s', median(commandsS), 's', COMMAND_S))
  if (isChosen('faults')) rows.push(...(await measureFaults(FAULTS[size], print)))
  const note =
    `netns+${means.kind}; the server has ${gib} GiB of tables, 512 MiB, one CPU under TCG and no NIC; ` +
    `its link has ${LINK.rateMbit} Mbit/s and ${LINK.rttMs} ms; the faults strike the small Linux guest`
  return { rows, note }
}

async function measureBoots(
  names: readonly (BootName | 'command')[],
  gib: number,
  print: Options['print'],
): Promise<{ boots: Boots; commandsS: number[] }> {
  const boots: Boots = {}
  const commandsS: number[] = []
  if (names.length === 0) return { boots, commandsS }
  print(`the server with ${gib} GiB of tables is built, unless it is cached`)
  const image = await grownServerImage(gib)
  const keep = (name: BootName | 'command', boot: Boot): void => {
    if (name === 'command') commandsS.push(boot.seconds)
    else boots[name] = boot
    print(`${name}: ${name === 'command' ? `${boot.seconds.toFixed(1)} s` : describeBoot(boot)}`)
  }
  if (names.includes('local')) keep('local', await bootLocally(image))
  if (names.includes('qemu')) keep('qemu', await bootStreaming(image))
  const ours = names.filter((name) => name !== 'local' && name !== 'qemu')
  if (ours.length > 0) for await (const [name, boot] of measureOurs(image, ours, print)) keep(name, boot)
  return { boots, commandsS }
}

/** A comparison is left out unless both of its boots were measured. */
function bootRows(boots: Boots): Row[] {
  const { local, qemu } = boots
  return BOOTS.flatMap((name) => {
    const boot = boots[name]
    if (boot === undefined) return []
    const { guestCpuS, pausedS, seconds, startedS, wireBytes } = boot
    const rows = [lower(name, 'first_commit_s', seconds, 's'), lower(name, 'guest_cpu_s', guestCpuS, 's')]
    if (wireBytes !== undefined) rows.push(lower(name, 'wire_mib', wireBytes / MIB, 'MiB'))
    if (startedS !== undefined) rows.push(lower(name, 'command_s', startedS, 's'))
    if (pausedS !== undefined) rows.push(lower(name, 'paused_s', pausedS, 's'))
    if (name === 'local' || name === 'qemu') return rows
    if (qemu) rows.push(lower(name, 'start_over_qemu', seconds / qemu.seconds, 'ratio', OVER_QEMU))
    if (local) rows.push(lower(name, 'start_over_local_s', seconds - local.seconds, 's', OVER_LOCAL_S[name]))
    return rows
  })
}
