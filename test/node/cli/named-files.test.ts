/** Who opens a file that a command names: the peer if it runs as the same user, else the command, so that the file is its user's. */
import { chownSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import test, { type ExecutionContext } from 'ava'
import { readByPeer, writtenByPeer } from '../../../node/cli/named-files.ts'
import { Session } from '../../../node/cli/session.ts'
import { openPipe, sendFile } from '../../../storage/files/import/pipe-source.ts'
import { folderOf } from '../../storage/folder.ts'
import { fakeIo } from './support.ts'

/** Only root can give the socket to another user. */
const asRoot = process.getuid?.() === 0 ? test : test.skip

async function scene(t: ExecutionContext, uidOfPeer?: number) {
  const folder = await folderOf(t)
  const socket = join(folder, 'control.sock')
  writeFileSync(socket, '')
  if (uidOfPeer !== undefined) chownSync(socket, uidOfPeer, 0)
  const session = new Session({ io: fakeIo(), words: {}, names: [], values: {}, flags: { socket } }, '10s')
  return { file: join(folder, 'file'), session }
}

/** What the peer gets through the command; undefined if it is to open the file itself. */
async function passed(session: Session, file: string): Promise<string | undefined> {
  let got: string | undefined
  await readByPeer(session, file, async (path) => {
    const pipe = await openPipe(path, file, {}, [])
    got = pipe && (await text(pipe.parts))
    return 0
  })
  return got
}

test('a peer of the same user opens files itself, but not the streams of the command', async (t) => {
  const { file, session } = await scene(t)
  writeFileSync(file, 'disk')
  t.is(await passed(session, file), undefined)
  t.is(await passed(session, `/proc/self/root${file}`), 'disk')
  t.is(await writtenByPeer(session, file, (path) => Promise.resolve(path === file ? 0 : 1)), 0)
  await t.throwsAsync(
    writtenByPeer(session, '/dev/stdout', () => Promise.resolve(0)),
    { message: /not a file that can be written/ },
  )
})

asRoot('with a peer of another user, the command reads and writes', async (t) => {
  const { file, session } = await scene(t, 65_534)
  const save = async (path: string): Promise<number> =>
    (await sendFile(path, Buffer.from('backup'))) ? 0 : 1
  t.is(await writtenByPeer(session, file, save, 0o600), 0)
  t.is(readFileSync(file, 'utf8'), 'backup')
  t.is(statSync(file).mode & 0o777, 0o600)
  t.is(await passed(session, file), 'backup')
})
