/**
 * An image update from a source whose CPU is busy, against the same from an idle one. Both images are cut from Node's executable: the
 * update has a quarter of new blocks, and has moved the others.
 */
import { spawn, execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { setPriority } from 'node:os'
import { join } from 'node:path'
import { BLOCK_BYTES } from '../../../storage/images/fingerprint.ts'
import { type Row, row } from '../bench.ts'
import { download, openWan } from '../bytes/ours.ts'
import type { Pair } from '../bytes/image-versions.ts'

const MIB = 1024 ** 2
const LINK = { rateMbit: 20, rttMs: 80 }
const IMAGE_BYTES = 64 * MIB
/** Of every four such runs, one is new. It is no divisor of a chunk, so each chunk has some new blocks. */
const RUN_BYTES = 5 * BLOCK_BYTES
/** Beside a loop of usual priority, a thread of this niceness gets a thirtieth of the CPU. */
const NICENESS = 15

export const BUSY_SOURCE = 'busy source, 20 Mbit/s, image update'

export async function measureBusySource(folder: string, print: (line: string) => void): Promise<Row[]> {
  const pair = await makePair(folder)
  const lab = await openWan(LINK.rateMbit, LINK.rttMs)
  if (typeof lab === 'string') throw new Error(lab)
  let release = (): void => {}
  try {
    const idle = await download(lab, pair, folder)
    print(
      `idle source: ${idle.linkBytes} bytes, of them ${idle.wireBytes} in messages, ${idle.seconds.toFixed(1)} s`,
    )
    const busy = await download(lab, pair, folder, { onSource: (pid) => void (release = starve(pid)) })
    print(
      `busy source: ${busy.linkBytes} bytes, of them ${busy.wireBytes} in messages, ${busy.seconds.toFixed(1)} s`,
    )
    const about = { case: BUSY_SOURCE, unit: 'ratio', better: 'lower' } as const
    return [
      row({
        ...about,
        metric: 'busy_over_idle_bytes',
        value: busy.linkBytes / idle.linkBytes,
        must: 1.1,
        aim: 1,
      }),
      row({ ...about, metric: 'busy_over_idle_s', value: busy.seconds / idle.seconds }),
    ]
  } finally {
    release()
    await lab.close()
  }
}

/** Puts all threads of a process on one CPU, behind a loop that never waits. @returns What ends the loop. */
function starve(pid: number): () => void {
  const [cpu = '0'] =
    /\d+$/.exec(execFileSync('taskset', ['-cp', String(pid)], { encoding: 'utf8' }).trim()) ?? []
  execFileSync('taskset', ['-acp', cpu, String(pid)])
  for (const thread of readdirSync(`/proc/${pid}/task`)) setPriority(Number(thread), NICENESS)
  const loop = spawn('taskset', ['-c', cpu, 'sh', '-c', `while kill -0 ${pid}; do :; done`], {
    stdio: 'ignore',
  })
  return () => void loop.kill()
}

async function makePair(folder: string): Promise<Pair> {
  const content = await readFile(process.execPath)
  const base = content.subarray(0, IMAGE_BYTES)
  const update = Buffer.concat([base.subarray(BLOCK_BYTES), base.subarray(0, BLOCK_BYTES)])
  for (let at = 0; at + RUN_BYTES <= IMAGE_BYTES; at += 4 * RUN_BYTES)
    content.copy(update, at, IMAGE_BYTES + at / 4, IMAGE_BYTES + at / 4 + RUN_BYTES)
  const held = join(folder, 'base.raw')
  const target = join(folder, 'update.raw')
  await writeFile(held, base)
  await writeFile(target, update)
  return { name: 'update', held: [held], target }
}
