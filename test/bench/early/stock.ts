/**
 * Boots the server without Godwit: from a local disk, and as stock QEMU can from a remote one. QEMU gets Godwit's command line, in which
 * only the disk's block nodes differ.
 *
 *   guest ─▶ copy-on-read ─▶ overlay ─▶ qcow2 with zstd ─▶ NBD ═══ link ═══ qemu-nbd, which serves the compressed file as it is
 *                               ▲ block-stream
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { machineFolder } from '../../../node/drivers/common/machine-folder.ts'
import { commandLine } from '../../../node/drivers/qemu/command-line.ts'
import { overlayNode } from '../../../node/drivers/qemu/layouts/parts.ts'
import { createMachineFiles } from '../../../node/drivers/qemu/machine-files.ts'
import { connectQmp } from '../../../node/drivers/qemu/qmp.ts'
import { until } from '../../e2e/support.ts'
import { run } from '../../lab/namespaces.ts'
import { machineConfig } from '../../node/drivers/qemu/machines.ts'
import { linkBytes } from '../migrate/link-bytes.ts'
import { inFolder } from '../swarm/setting.ts'
import {
  type Boot,
  guestCpuSeconds,
  MACHINE,
  openLans,
  secondsSince,
  settle,
  untilCommit,
} from './setting.ts'

const NBD_PORT = '10809'
/** Copy-on-read fetches a whole cluster of the overlay in parallel requests, so this size is QEMU's read-ahead. */
const STREAMED_CLUSTER = '512k'

const qemuImg = (...args: string[]): Promise<unknown> => promisify(execFile)('qemu-img', args)

/** The overlay lies on a raw file, as on a host of Godwit that has the whole disk. */
export const bootLocally = (image: string): Promise<Boot> =>
  inFolder(async (folder) => {
    const base = join(folder, 'base.raw')
    await qemuImg('convert', '-W', '-t', 'writeback', '-O', 'raw', image, base)
    const overlay = await createOverlay(folder, base, 'raw', 'extended_l2=on,cluster_size=128k')
    return boot(folder, [overlayNode('disk0', overlay)], [], false)
  })

export const bootStreaming = (image: string): Promise<Boot> =>
  inFolder(async (folder) => {
    const lab = await openLans(['server'], ['host'])
    try {
      const host = lab.address('origin', 'server')
      const pidFile = join(folder, 'nbd.pid')
      const atServer = lab.exec('origin', 'server').join(' ')
      // TCP would otherwise start slowly again after each pause between two reads. The lab ends the server when it closes.
      await run([
        `${atServer} sh -c 'echo 0 >/proc/sys/net/ipv4/tcp_slow_start_after_idle'`,
        `${atServer} qemu-nbd --fork --pid-file ${pidFile} -r -t -f raw -b ${host} -p ${NBD_PORT} '${image}' >/dev/null 2>&1`,
      ])
      const overlay = await createOverlay(folder, image, 'qcow2', `cluster_size=${STREAMED_CLUSTER}`)
      const remote = { driver: 'nbd', server: { type: 'inet', host, port: NBD_PORT } }
      const backing = { driver: 'qcow2', 'node-name': 'remote', 'read-only': true, file: remote }
      const file = { ...overlayNode('overlay', overlay), backing: 'remote' }
      const disk = { driver: 'copy-on-read', 'node-name': 'disk0', discard: 'unmap', file }
      const booted = await boot(folder, [backing, disk], lab.exec('far', 'host'), true)
      return { ...booted, wireBytes: await linkBytes(lab) }
    } finally {
      await lab.close()
    }
  })

/** @returns The options of the overlay's file node. */
async function createOverlay(folder: string, base: string, format: string, options: string): Promise<object> {
  const filename = join(folder, 'overlay.qcow2')
  await qemuImg('create', '-f', 'qcow2', '-o', options, '-b', base, '-F', format, filename)
  return { driver: 'file', filename, discard: 'unmap' }
}

/** Times a boot from QEMU's launch until the first commit. */
async function boot(
  folder: string,
  nodes: readonly object[],
  prefix: readonly string[],
  streams: boolean,
): Promise<Boot> {
  const machine = machineConfig({ spec: MACHINE })
  const files = machineFolder(folder, machine.vm)
  mkdirSync(files.path)
  const paths = await createMachineFiles(files, machine)
  const blocks = nodes.flatMap((node) => ['-blockdev', JSON.stringify(node)])
  // The nodes replace the value of the `-blockdev` option that Godwit has for the disk.
  const args = commandLine(machine, paths, 'tcg').flatMap((word) =>
    word.includes('"node-name":"disk0"') ? blocks.slice(1) : word,
  )
  const [command = '', ...words] = [...prefix, 'qemu-system-x86_64', ...args]
  await settle()
  const startMs = performance.now()
  const qemu = spawn(command, words, { stdio: ['ignore', 'ignore', 'inherit'] })
  const ended = once(qemu, 'exit')
  try {
    // QEMU opens the log after it listens for QMP.
    await until('QEMU to start', () => (checkRuns(qemu), existsSync(paths.serialLog)))
    if (streams) {
      const qmp = await connectQmp(paths.qmp, machine.name)
      await qmp.execute('block-stream', { device: 'overlay', 'job-id': 'stream' })
      qmp.close()
    }
    await untilCommit(paths.serialLog, () => checkRuns(qemu))
    return { seconds: secondsSince(startMs), guestCpuS: guestCpuSeconds(qemu.pid ?? 0) }
  } finally {
    qemu.kill('SIGKILL')
    await ended
  }
}

function checkRuns({ exitCode, signalCode }: ChildProcess): void {
  if (exitCode !== null || signalCode !== null)
    throw new Error(`QEMU has ended with ${exitCode ?? signalCode}`)
}
