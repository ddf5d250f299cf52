/**
 * Looks once at a running guest, for a sign of life or a dead end (node/vm/boot-trial.ts). The first finding counts:
 *
 *   its agent answers ─▶ its serial log ends in a dead end ─▶ its balloon reports ─▶ its screen shows a dead end
 *
 * The log comes before the balloon, because a kernel with a built-in balloon driver reports from its initramfs too.
 */
import { stat } from 'node:fs/promises'
import { stripVTControlCharacters } from 'node:util'
import type { DeadEnd, Life } from '../../../vm/boot-trial.ts'
import { readTail } from '../../common/machine-folder.ts'
import { idle } from '../../common/waits.ts'
import type { Guest } from '../guest.ts'
import type { Qmp } from '../qmp.ts'
import { hasContainer } from '../small-vm/guest-terms.ts'

/** The time that a guest gets for each answer. The balloon's reports carry whole seconds, so it must exceed 2 s. */
const ANSWER_MS = 3_000
const POLL_MS = 200
const BALLOON = '/machine/peripheral/balloon'
const TAIL_BYTES = 2_048
/** The text screen of the BIOS: 25 rows of 80 cells, with a character and a colour in each. */
const SCREEN = { at: 0xb8000, bytes: 4_000 }
/** The code of the boot sector, where the BIOS has loaded it. */
const BOOT_CODE = { at: 0x7c00, bytes: 440 }

/** The words with which the serial log or the screen ends at each dead end. */
const LAST_WORDS: readonly (readonly [DeadEnd, RegExp])[] = [
  ['firmware', /(No bootable device\.|Shell>|Press any key to enter the Boot Manager Menu\.)$/],
  ['boot-loader', /grub( rescue)?>$/],
  ['initramfs', /\(initramfs\)(\s*\[ *\d+\.\d+\].*)*$/],
  ['panic', /---\[ end Kernel panic .*$/],
]

export async function lookAtGuest(guest: Guest): Promise<Life> {
  const { agent, folder, process, record } = guest
  const boot = `${record.startedAt} ${process.resetAtMs}`
  const qmp = await process.connected()
  // The kernel of a container's small VM runs before the container's command does, and its agent starts with it.
  const balloon = hasContainer(record) ? Promise.resolve(false) : isReporting(qmp)
  const hasAgent = await agent.execute('guest-ping', {}, ANSWER_MS).then(
    () => true,
    () => false,
  )
  const hasBalloon = await balloon
  if (hasAgent) return { boot, sign: 'agent' }
  const bootMs = Math.max(Date.parse(record.startedAt), process.resetAtMs)
  const deadEnd = deadEndIn(await tailSince(folder.serialLog, bootMs))
  if (deadEnd !== undefined) return { boot, deadEnd }
  return hasBalloon ? { boot, sign: 'balloon' } : { boot, deadEnd: await deadEndOnScreen(qmp) }
}

async function deadEndOnScreen(qmp: Qmp): Promise<DeadEnd | undefined> {
  const text = String.fromCodePoint(...(await readMemory(qmp, SCREEN)).filter((_, at) => at % 2 === 0))
  if (!text.trimEnd().endsWith('Booting from Hard Disk...')) return deadEndIn(text)
  // The BIOS jumps into any sector with a partition table, such as that of a disk for UEFI, and hangs if it has no code.
  return (await readMemory(qmp, BOOT_CODE)).every((byte) => byte === 0) ? 'firmware' : undefined
}

export function deadEndIn(text: string): DeadEnd | undefined {
  const shown = stripVTControlCharacters(text).trimEnd()
  return LAST_WORDS.find(([, words]) => words.test(shown))?.[0]
}

/** The looks at balloons that are in progress. Callers share one, because its end turns the reports off. */
const balloonLooks = new WeakMap<Qmp, Promise<boolean>>()

function isReporting(qmp: Qmp): Promise<boolean> {
  // The first machine layout has no balloon, and QEMU then refuses the request.
  const look =
    balloonLooks.get(qmp) ??
    askBalloon(qmp)
      .catch(() => false)
      .finally(() => balloonLooks.delete(qmp))
  balloonLooks.set(qmp, look)
  return look
}

/** Asks the guest's balloon driver for its statistics. They are on only meanwhile, so that an idle guest stays idle. */
async function askBalloon(qmp: Qmp): Promise<boolean> {
  const askEvery = (value: number) =>
    qmp.execute('qom-set', { path: BALLOON, property: 'guest-stats-polling-interval', value })
  const reportedAt = async (): Promise<unknown> => {
    const statistics = await qmp.execute('qom-get', { path: BALLOON, property: 'guest-stats' })
    return (statistics as Record<string, unknown>)['last-update']
  }
  const before = await reportedAt()
  await askEvery(1)
  try {
    for (let waitedMs = 0; waitedMs < ANSWER_MS; waitedMs += POLL_MS) {
      await idle(POLL_MS)
      if ((await reportedAt()) !== before) return true
    }
    return false
  } finally {
    await askEvery(0)
  }
}

/** Returns the end of a serial log, unless an earlier boot has written it. */
async function tailSince(path: string, bootMs: number): Promise<string> {
  const { mtimeMs } = await stat(path)
  return mtimeMs > bootMs ? readTail(path, TAIL_BYTES) : ''
}

/** Returns bytes of the guest's memory. The screen of a guest in a graphics mode yields other bytes than text, or none. */
async function readMemory(qmp: Qmp, { at, bytes }: typeof SCREEN): Promise<Buffer> {
  const dump = String(await qmp.execute('human-monitor-command', { 'command-line': `xp /${bytes}xb ${at}` }))
  return Buffer.from([...dump.matchAll(/ 0x(..)/g)].map(([, byte]) => byte).join(''), 'hex')
}
