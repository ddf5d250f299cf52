/** The streams of a command, which its peer reads and writes over a socket. */
import { execFileSync } from 'node:child_process'
import { text } from 'node:stream/consumers'
import test from 'ava'
import { Session } from '../../../node/cli/session.ts'
import { withSocket } from '../../../node/cli/standard-streams.ts'
import { parsePipePath } from '../../../storage/pipe-path.ts'
import { fakeIo } from './support.ts'

test('what a job has written arrives, though the job was done before its connection was accepted', async (t) => {
  const session = new Session({ io: fakeIo(), words: {}, names: [], values: {}, flags: {} }, '10s')
  let received = ''
  const exit = await withSocket(
    session,
    async (socket) => void (received = await text(socket)),
    (path) => {
      const write = `const s = require('net').connect(process.argv[1], () => s.write('disk', () => process.exit()))`
      execFileSync(process.execPath, ['-e', write, parsePipePath(path)?.socket ?? ''])
      return Promise.resolve(0)
    },
  )
  t.is(exit, 0)
  t.is(received, 'disk')
})
