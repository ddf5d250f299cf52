/** Commands of operators at machines that run no peer. */
import { hostname } from 'node:os'
import type { Command } from '../command.ts'
import { DRY_RUN } from '../input/confirmation.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { checkName, readToken, TOKEN_FILE } from './credentials.ts'
import { FOR, lifetimeOf, SCOPE_FLAGS, scopeOf } from './scope-flags.ts'

export const OPERATOR_COMMANDS: readonly Command[] = [
  {
    name: 'login',
    summary: 'Let this machine give commands to a mesh without joining it',
    about:
      'Reads a token of `godwit token create --role operator` from standard input, --token-file or GODWIT_TOKEN. Then the commands of its role ' +
      'work as on a peer: godwit --peer HOST COMMAND. Files that it names are those of this machine.',
    options: [
      TOKEN_FILE,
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
      checkName('--name', name)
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
    examples: [['operator list', 'with their roles']],
    lists: true,
    timeout: '10s',
    method: 'operator.list',
    kind: 'operator',
  },
  {
    name: 'operator set',
    summary: 'Change the role of an operator, where it holds, or for how long',
    about:
      '--project, --site and --mesh replace the whole scope; without them it stays. A peer that is cut off learns of the change when it is back.',
    arguments: [{ name: 'operator', summary: 'name or id, as in operator list' }],
    options: [
      { flags: '--role <role>', summary: 'its new role', choices: ['viewer', 'operator', 'admin'] },
      { flags: '--site <name>', summary: 'the role holds at this site only', complete: 'site' },
      ...SCOPE_FLAGS,
      FOR,
      DRY_RUN,
    ],
    examples: [
      ['operator set anna-laptop --role viewer --project retail', 'she reads that project at all sites'],
    ],
    timeout: '10s',
    async run(session) {
      const [role, scope, dryRun] = [session.text('role'), scopeOf(session), session.has('dryRun')]
      const forMs = lifetimeOf(session)
      if ((role ?? scope ?? forMs) === undefined)
        usage('nothing to change: add --role, --project, --site, --mesh or --for')
      await session.print('operator', 'operator.set', {
        name: session.word('operator'),
        role,
        scope,
        forMs,
        dryRun,
      })
      if (dryRun) session.note('nothing was changed')
      return 0
    },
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
  },
]

async function operatorToken(session: Session): Promise<string> {
  const next = 'godwit token create --role operator, on a peer of the mesh'
  // A terminal or a mail breaks it into lines.
  const token = (await readToken(session, { what: 'token', next, isWhole: () => true })).replaceAll(
    /\s+/g,
    '',
  )
  return token.startsWith('gwop1.') ? token : usage('this is not a token for an operator', next)
}
