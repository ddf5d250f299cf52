/** Commands of operators at machines that run no peer. */
import { hostname } from 'node:os'
import type { Command } from '../command.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { readBytes, textOf } from '../text-input.ts'

const NAME = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/

export const OPERATOR_COMMANDS: readonly Command[] = [
  {
    name: 'login',
    summary: 'Let this machine give commands to a mesh without joining it',
    about:
      'Reads a token of `godwit token create --role operator` from standard input, --token-file or GODWIT_TOKEN. Then every command ' +
      'works as on a peer: godwit --peer HOST COMMAND. Files that it names are those of this machine.',
    options: [
      { flags: '--token-file <file>', summary: 'file that contains the token', file: 'read' },
      {
        flags: '--name <name>',
        summary: 'name of this machine in the list of operators; default: user-host',
      },
    ],
    examples: [
      ['login < token', 'with the token on standard input'],
      ['--peer quay vm list', 'then: a command at peer quay'],
    ],
    timeout: '30s',
    async run(session) {
      const { env } = session.io
      const usual = `${env['USER'] ?? 'operator'}-${hostname().split('.')[0]}`
      const name =
        session.text('name') ??
        usual
          .toLowerCase()
          .replaceAll(/[^a-z0-9]+/g, '-')
          .replaceAll(/^-+|-+$/g, '')
      if (!NAME.test(name)) usage(`--name ${name}: use up to 63 of a-z, 0-9 and -, with no - at either end`)
      const { logIn, operatorFile } = await import('../remote.ts')
      await session.showItem('operator-login', await logIn(session.io, await operatorToken(session), name))
      session.note(
        `the key of this machine is in ${operatorFile(session.io)}; next: godwit --peer HOST status`,
      )
      return 0
    },
  },
  {
    name: 'operator list',
    aliases: ['ls'],
    summary: 'List the operators who use the mesh through `godwit --peer`',
    examples: [['operator list', 'with the peer that admitted each']],
    lists: true,
    timeout: '10s',
    method: 'operator.list',
    kind: 'operator',
  },
  {
    name: 'operator remove',
    aliases: ['rm'],
    summary: 'Remove an operator: all peers refuse that machine from now on',
    arguments: [{ name: 'operator', summary: 'name or id, as in operator list' }],
    examples: [['operator remove anna-laptop', 'the machine was lost']],
    timeout: '10s',
    method: 'operator.remove',
    kind: 'operator',
    params: ({ operator }) => ({ name: operator }),
  },
]

/** A token is a few hundred characters. */
const TOKEN_BYTES_MAX = 8 * 1024

/** From standard input, a file or the environment, and never from an argument. */
async function operatorToken(session: Session): Promise<string> {
  const { io } = session
  const file = session.text('tokenFile')
  const said = file !== undefined ? textOf(readBytes(io, file), file) : io.env['GODWIT_TOKEN']
  if (said === undefined && io.stdinTty) io.err('token: ')
  const read =
    said ??
    (io.stdinTty
      ? await io.readLine()
      : textOf((await io.readAll(TOKEN_BYTES_MAX)) ?? new Uint8Array(), 'stdin'))
  // A terminal or a mail breaks it into lines.
  const token = read.replaceAll(/\s+/g, '')
  if (token.startsWith('gwop1.') && token.length <= TOKEN_BYTES_MAX) return token
  return usage(
    token === ''
      ? 'no token: give it on standard input, in --token-file or in GODWIT_TOKEN'
      : 'this is no token for an operator',
    'godwit token create --role operator, on a peer of the mesh',
  )
}
