/** Sends one order to a guest and returns the numbers of its answer: to a VM through its serial port, to a container by `vm exec`. */
import { connect } from 'node:net'
import { join } from 'node:path'
import type { Mesh, Peer } from '../../e2e/support.ts'

/** The six fields of guest/orders.h. */
export type Fields = readonly [
  op: number,
  disk: number,
  sector: number,
  count: number,
  stamp: number,
  step: number,
]
export type Answer = { readonly numbers: number[]; readonly ioErrors: number; readonly boot?: number }

/** Where a container has its volume, and the file in it that stands for a disk. */
export const VOLUME_PATH = '/data'
export const VOLUME_FILE = `${VOLUME_PATH}/disk`
/** A guest that is silent for so long may be on another host by now. The caller then asks again. */
const SILENCE_MS = 5_000

const hex = (numbers: readonly number[]): string[] => numbers.map((each) => each.toString(16))

function parsed(text: string): Answer {
  const numbers = text
    .trim()
    .split(' ')
    .map((each) => Number.parseInt(each, 16))
  return { numbers: numbers.slice(0, -1), ioErrors: numbers.at(-1) ?? 0 }
}

/** @param number A VM obeys an order once, however often it gets it under the same number. @returns Undefined without an answer. */
export function askVm(
  peer: Peer,
  vm: string,
  number: number,
  fields: Fields,
  signal?: AbortSignal,
): Promise<Answer | undefined> {
  const sum = fields.reduce((total, each) => (total + each) >>> 0, number)
  const line = `\n${hex([number, ...fields, sum]).join(' ')}\n`
  const pattern = new RegExp(`\\n=${number.toString(16)} ([0-9a-f]+) ([0-9a-f ]+)\\.\\n`)
  const { promise, resolve } = Promise.withResolvers<Answer | undefined>()
  const socket = connect(join(peer.folder, 'machines', vm, 'console.sock'))
  const end = (): void => void socket.destroy()
  let text = ''
  signal?.addEventListener('abort', end)
  socket.setTimeout(SILENCE_MS, end).on('error', end).write(line)
  socket.on('close', () => resolve(undefined))
  socket.setEncoding('latin1').on('data', (data: string) => {
    text += data
    const [, boot, numbers] = pattern.exec(text) ?? []
    if (boot !== undefined && numbers !== undefined)
      resolve({ ...parsed(numbers), boot: Number.parseInt(boot, 16) })
    // A guest that has just started has missed the order.
    if (boot !== undefined || text.includes('\n+\n')) end()
  })
  return promise.finally(() => signal?.removeEventListener('abort', end))
}

export async function askContainer(
  mesh: Mesh,
  peer: Peer,
  vm: string,
  fields: Fields,
): Promise<Answer | undefined> {
  const words = ['vm', 'exec', vm, '--timeout', '10m', '--', '/bin/obey', VOLUME_FILE, ...hex(fields)]
  const { out } = await mesh.godwit(peer, words, { limitMs: 600_000 })
  const [, numbers] = /^=([0-9a-f ]+)\.$/m.exec(out) ?? []
  return numbers === undefined ? undefined : parsed(numbers)
}
