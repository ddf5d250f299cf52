/**
 * Runs commands in a running container and connects to it, through its namespaces. It needs no agent, and no program in
 * the image.
 */
import { type ChildProcess, spawn, type StdioOptions } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync } from 'node:fs'
import type { Socket } from 'node:net'
import type { Readable } from 'node:stream'
import { closingOthers } from '../../../protocols/descriptors.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import { GUEST_DIAL_MS } from '../../../protocols/limits.ts'
import { runProgram } from '../../base/program.ts'
import type { Taps } from '../network/taps.ts'
import { MIB } from '../../vm/disk-slots.ts'
import { wrongState } from '../common/failures.ts'
import { REASONS } from '../common/guest-server.ts'
import { unlessAborted } from '../common/waits.ts'
import type { CommandResult, GuestAddress, GuestCommand, GuestPath, GuestVm } from '../guest-port.ts'
import { dialCard, lateDial } from '../qemu/agent/guest-dial.ts'
import { userAddress } from './cards.ts'
import type { Container } from './container.ts'
import { searchPath } from './needs.ts'
import { HOME, idOf } from './runc-config.ts'
import { textOf } from '../../base/files.ts'
import { unlessGone } from './groups.ts'
import { expanded } from '../../vm/containers/container-process.ts'
import { PRIVATE_WORD } from '../../vm/containers/env-file.ts'

/** The output limit for each stream of a command, the same as in QEMU's guest agent. */
const OUTPUT_BYTES_MAX = 16 * MIB

export const enter = (args: readonly string[], stdio: StdioOptions): ChildProcess =>
  spawn(...closingOthers('nsenter', args, { stdio, cwd: '/', detached: true, env: { PATH: searchPath() } }))

/** Runs a command in a container, with the user, the environment and the confinement of the container's own command. */
export async function runIn(
  container: Container,
  { name }: GuestVm,
  { args, input, path, sidecar }: GuestCommand,
  stopping: AbortSignal,
): Promise<CommandResult> {
  if (container.describe().state === 'paused') throw wrongState(name, 'paused', 'given a command')
  const hasPrivateWord = [path, ...args].some((word) => word.includes(PRIVATE_WORD))
  const env = hasPrivateWord ? container.memberNamed(sidecar).env : []
  const words = [path, ...args].map((word) => expanded(word, env))
  const spaces = `/proc/${container.pid}/ns`
  const runc = ['runc', `--root=${HOME}/runc`, 'exec', '--ignore-paused', idOf(sidecar), ...words]
  const child = enter([`--mount=${spaces}/mnt`, `--pid=${spaces}/pid_for_children`, ...runc], 'pipe')
  child.stdin?.on('error', () => {}).end(input)
  const streams = Promise.all([firstOf(child.stdout), firstOf(child.stderr)])
  await unlessAborted(stopping, once(child, 'close')).catch((error: unknown) => {
    // A cancelled command is killed. Health checks are repeated, so hanging checks would otherwise pile up.
    if (child.pid !== undefined && (child.exitCode ?? child.signalCode) === null) killTree(child.pid)
    throw stopping.aborted ? new GodwitError({ code: 'CANCELLED', what: `waiting for ${path}` }) : error
  })
  const [output, errors] = await streams
  const code = child.exitCode ?? 128 + 9
  const refusal = /^time=\S+ level=error msg="exec failed: (?:.*process: )?(.*)"/.exec(
    errors.bytes.toString('utf8', 0, 4_096),
  )?.[1]
  const result = { code, output: output.bytes, errors: errors.bytes, isCut: output.isCut || errors.isCut }
  // A program that runc cannot start gives exit status 127, as in a shell.
  return code === 255 && refusal
    ? { ...result, code: 127, errors: Buffer.from(`${refusal.replaceAll('\\"', '"')}\n`) }
    : result
}

/** Kills a process, its descendants, and the process groups that they lead. */
function killTree(pid: number): void {
  const children = unlessGone(() => readdirSync(`/proc/${pid}/task`))?.flatMap(
    (thread) => textOf(`/proc/${pid}/task/${thread}/children`).match(/\d+/g) ?? [],
  )
  for (const child of children ?? []) killTree(Number(child))
  for (const target of [-pid, pid]) unlessGone(() => process.kill(target, 'SIGKILL'))
}

function firstOf(stream: Readable | null): Promise<{ bytes: Buffer; isCut: boolean }> {
  const parts: Buffer[] = []
  let length = 0
  stream?.on('data', (part: Buffer) => {
    if (length < OUTPUT_BYTES_MAX) parts.push(part)
    length += part.length
  })
  return new Promise((resolve) =>
    stream?.on('close', () =>
      resolve({
        bytes: Buffer.concat(parts).subarray(0, OUTPUT_BYTES_MAX),
        isCut: length > OUTPUT_BYTES_MAX,
      }),
    ),
  )
}

type Link = { readonly address?: string; readonly addr_info: readonly { readonly local: string }[] }

/**
 * Returns the addresses of a container's NICs. They are trusted no more than a guest agent's, because a system
 * container can give itself any address.
 */
export async function addressesIn({ home }: Container, macs: readonly string[]): Promise<GuestAddress[]> {
  const text = await runProgram(['nsenter', `--net=${home}/net`, 'ip', '-json', 'address'], {
    outputBytesMax: MIB,
    env: { PATH: searchPath() },
  })
  return (JSON.parse(text) as Link[]).flatMap(({ addr_info: all, address: mac = '' }) =>
    macs.includes(mac)
      ? all.map(({ local }): GuestAddress => ({ address: local, mac, source: 'agent' }))
      : [],
  )
}

/**
 * Connects to a TCP port of a container.
 * @throws GodwitError GUEST_UNREACHABLE
 */
export async function dial(
  container: Container,
  taps: Taps | undefined,
  vm: GuestVm,
  path: GuestPath,
  port: number,
): Promise<Socket> {
  const opening =
    path.kind === 'user'
      ? dialInside(container, userAddress(path.card), port)
      : dialCard(taps, vm.id, path, port)
  const socket = await opening.catch(({ code, message }: NodeJS.ErrnoException) => {
    throw new GodwitError({
      code: 'GUEST_UNREACHABLE',
      vm: vm.name,
      what: `port ${port}`,
      why: REASONS[code ?? message] ?? message,
    })
  })
  container.sockets.add(socket)
  return socket.once('close', () => container.sockets.delete(socket))
}

/**
 * The script that connects and passes the socket to its parent. It pauses the socket, so that it does not consume the
 * server's greeting.
 */
const DIALER = `
const socket = net.connect(process.argv[2], process.argv[1], () => process.send('', socket)).pause()
socket.on('error', ({ code }) => process.send(code))`

/**
 * Connects through a NIC of kind `user`, to which the host has no route. A process in the container's network namespace
 * connects, and passes the socket back.
 */
function dialInside({ home }: Container, address: string, port: number): Promise<Socket> {
  const child = enter(
    [`--net=${home}/net`, process.execPath, '-e', DIALER, address, String(port)],
    ['ignore', 'ignore', 'ignore', 'ipc'],
  )
  const { promise, reject, resolve } = Promise.withResolvers<Socket>()
  const timer = setTimeout(() => reject(lateDial()), GUEST_DIAL_MS)
  child.on('error', reject).on('message', (code: string, socket?: Socket) => {
    if (socket === undefined) return reject(new Error(code))
    socket.allowHalfOpen = true
    resolve(socket.setNoDelay().on('error', () => {}))
  })
  return promise.finally(() => {
    clearTimeout(timer)
    child.kill('SIGKILL')
  })
}
