import { mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import type { Io } from '../../../node/cli/invocation.ts'
import { locate } from '../../../node/cli/socket-path.ts'
import { SOCKET_NAME } from '../../../node/base/config/config-keys.ts'

test('a command finds the same peer whether or not it reads the whole file, and checks a file that has changed', async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'godwit-'))
  t.teardown(() => rmSync(cwd, { recursive: true }))
  const config = join(cwd, 'peer.yaml')
  const socket = join(cwd, 'data', SOCKET_NAME)
  mkdirSync(join(cwd, 'data'))
  writeFileSync(socket, '')
  /** `startS`: when the peer started, from now. */
  const found = async (text: string, startS: number): Promise<unknown> => {
    writeFileSync(config, text)
    utimesSync(socket, 0, Date.now() / 1_000 + startS)
    return (await locate({ config }, { cwd, env: {} } as Io)).socket
  }
  for (const text of [
    'dataDir: data\n',
    '# socket: x\r\ndataDir: "./data" # here\r\n',
    'dataDir: data\nsocket: other.sock\n',
    'dataDir: data 2\n',
  ])
    t.is(await found(text, 60), await found(text, -60), text)
  t.is(await found('dataDir: data\nnmae: x\n', 60), socket)
  await t.throwsAsync(found('dataDir: data\nnmae: x\n', -60), { message: /nmae/ })
})
