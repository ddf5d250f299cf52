/** Commands of operators at machines that run no peer. */
import { hostname } from 'node:os'
import { below, type Command, instead, OWN } from '../command.ts'
import { confirmed, DRY_RUN } from '../input/confirmation.ts'
import { envelopeOf, Refused, usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { checkName, readToken, TOKEN_FILE } from './credentials.ts'
import { FOR, lifetimeOf, SCOPE_FLAGS, scopeOf } from './scope-flags.ts'
import type { Answer } from '../../rpc/operations.ts'

const LOGIN = { name: 'mesh', summary: 'name of the login, as in mesh list' } as const

export const OPERATOR_COMMANDS: readonly Command[] = [
  {
    name: 'login',
    group: 'Access',
    summary: 'Let this machine give commands to a mesh without joining it',
    about:
      'Reads a token of `godwit token create --role ROLE` from standard input, --token-file or GODWIT_TOKEN. Then the commands of its role ' +
      'work as on a peer: godwit --peer HOST COMMAND, or godwit --mesh NAME COMMAND. Files that it names are those of this machine.',
    arguments: [
      { ...LOGIN, summary: 'your name for the mesh, if this machine serves several', optional: true },
    ],
    isLocal: true,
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
      ['login lab < token', 'to a second mesh'],
      ['--mesh lab vm list', 'then: a command there'],
    ],
    ending: instead<{ name: string }>(({ name }) => `this machine is logged in as ${name}`),
    timeout: '30s',
    async run(session) {
      const { env } = session.io
      const usual = `${env['USER'] ?? env['USERNAME'] ?? 'operator'}-${hostname().split('.')[0]}`
      const name =
        session.text('name') ??
        usual
          .toLowerCase()
          .replaceAll(/[^a-z0-9]+/g, '-')
          .replaceAll(/^-+|-+$/g, '')
      checkName('--name', name)
      const { logIn } = await import('../remote.ts')
      const { loginFile, UNNAMED } = await import('../logins.ts')
      const login = session.words['mesh'] ?? (env['GODWIT_MESH'] || UNNAMED)
      const file = loginFile(env, login)
      await session.showItem(
        'operator-login',
        await logIn(session.io, await operatorToken(session), name, login).catch(withOperatorAdvice),
      )
      const next = login === UNNAMED ? '--peer HOST' : `--mesh ${login}`
      session.note(`the key of this machine is in ${file}; next: godwit ${next} status`)
      return 0
    },
  },
  {
    name: 'logout',
    group: 'Access',
    summary: 'Delete the key that this machine has for a mesh',
    about: 'The mesh lists the operator until `godwit operator remove`.',
    arguments: [{ ...LOGIN, optional: true }],
    destroys: { what: "this machine's key for the mesh" },
    examples: [['logout lab', 'after a question']],
    ending: OWN,
    isLocal: true,
    async run(session) {
      const { chosenLogin, deleteLogin } = await import('../logins.ts')
      const { env } = session.io
      const { login, name } = chosenLogin({
        ...env,
        GODWIT_MESH: session.words['mesh'] ?? env['GODWIT_MESH'],
      })
      const question = `Delete the key for ${name}? Another login needs a new token.`
      if (!(await confirmed(session, `logout ${name}`, question))) return 1
      deleteLogin(env, name)
      session.note(`logged out of ${name}; in that mesh: godwit operator remove ${login.name}`)
      return 0
    },
  },
  {
    name: 'mesh list',
    aliases: ['ls'],
    summary: 'List the meshes that this machine has logged in to',
    examples: [['mesh list', 'with the peer that gets the commands for each']],
    lists: true,
    isLocal: true,
    async run(session) {
      const { chosenLogin, loginNames, throughLogin } = await import('../logins.ts')
      const rows = loginNames(session.io.env).map((name) => {
        const env = throughLogin({ ...session.io.env, GODWIT_MESH: name, GODWIT_PEER: '' })
        const { login } = chosenLogin(env)
        return { name, peer: env['GODWIT_PEER'], operator: login.name, id: login.mesh }
      })
      await session.showItem('login', rows)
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
    ending: below<{ name: string }>(({ name }) => `operator ${name} has the rights above`),
    timeout: '10s',
    async run(session) {
      const role = session.text('role')
      const scope = scopeOf(session)
      const dryRun = session.has('dryRun')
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
      session.noteDryRun()
      return 0
    },
  },
  {
    name: 'operator remove',
    aliases: ['rm'],
    summary: 'Remove an operator: all peers refuse that machine from now on',
    about: 'It also revokes the unused tokens and the viewer tokens that this operator has made.',
    arguments: [{ name: 'operator', summary: 'name or id, as in operator list' }],
    examples: [['operator remove anna-laptop', 'the machine was lost']],
    ending: instead<Answer<'operator.remove'>>(({ name, revokedTokens = [] }) =>
      revokedTokens.length === 0
        ? `operator ${name} was removed`
        : `operator ${name} was removed, and the tokens that it made were revoked: ${revokedTokens.join(', ')}`,
    ),
    timeout: '10s',
    method: 'operator.remove',
    kind: 'operator',
  },
]

async function operatorToken(session: Session): Promise<string> {
  const next = 'on a peer of the mesh: godwit token create --role operator --mesh'
  // Whitespace is removed, because a terminal or a mail may have wrapped the token.
  const token = (await readToken(session, { what: 'token', next, isWhole: () => true })).replaceAll(
    /\s+/g,
    '',
  )
  return token.startsWith('gwop1.') ? token : usage('this is not a token for an operator', next)
}

/**
 * Rethrows an error with advice for operators. The usual advice after a refused token would create a join token for a
 * peer.
 */
function withOperatorAdvice(error: unknown): never {
  const envelope = envelopeOf(error, '')
  if (envelope.code !== 'TOKEN_REFUSED') throw error
  throw new Refused({
    ...envelope,
    next: 'on a peer of the mesh: godwit token create --role operator --mesh',
  })
}
