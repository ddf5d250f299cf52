/** What a client notices of a move: runs echo-client.ts on a machine of the lab. */
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import type { Machine } from './machine.ts'

/** `silenceMs`: the longest time without a byte on the connection. The others count datagrams. */
export type Echoed = { readonly silenceMs: number; readonly sent: number; readonly lost: number }
export type Echoes = {
  /** Since the last call. @throws Error when the connection has ended, or hangs. */
  take(): Promise<Echoed>
  close(): void
}

const HANGS_MS = 60_000

/** Resolves when the server answers. */
export async function openEchoes(machine: Machine, address: string, port: number): Promise<Echoes> {
  const client = machine.spawn(
    process.execPath,
    join(import.meta.dirname, 'echo-client.ts'),
    address,
    String(port),
  )
  const said = text(client.stderr)
  const lines = createInterface({ input: client.stdout })[Symbol.asyncIterator]()
  client.stdin.on('error', () => {})
  const close = (): void => void client.kill()
  const take = async (): Promise<Echoed> => {
    const timer = setTimeout(close, HANGS_MS)
    client.stdin.write('\n')
    const line = await lines.next()
    clearTimeout(timer)
    if (line.done === true) throw new Error(`the connection to ${address}:${port} is lost: ${await said}`)
    return JSON.parse(line.value) as Echoed
  }
  await take()
  return { take, close }
}
