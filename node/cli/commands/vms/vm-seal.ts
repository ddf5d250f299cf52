/** `vm seal`: encrypts the values of a VM's secrets for an additional site, or replaces the values for a site. */
import { type Command, instead } from '../../command.ts'
import { DRY_RUN } from '../../input/confirmation.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { VMS } from '../arguments.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { list, view } from '../../columns/column.ts'

export const VM_SEAL: Command = {
  name: 'vm seal',
  group: 'Create and change',
  summary: 'Seal the secrets of a VM for the hosts of a site',
  about:
    'A VM with secrets starts only at a site for which they are sealed. Give every secret that its user data refers to. ' +
    'The guest gets the values at its next start.',
  arguments: [VMS],
  options: [
    {
      flags: '--secret <name=source>',
      summary: 'where the value of a secret is: NAME=file:PATH or NAME=env:VARIABLE',
      repeat: true,
    },
    { flags: '--for <site>', summary: "the site; without it, the VM's own", complete: 'site' },
    DRY_RUN,
  ],
  examples: [
    [
      'vm seal web --secret pay=file:pay.key --for hill',
      'before it moves to hill, or may be recovered there',
    ],
    ['vm seal web --secret pay=env:PAY_KEY', 'after it was restored at a site that cannot open them'],
  ],
  views: {
    'vm-sealed': view<Answer<'vm.seal'>>('name', ['name', { key: 'sites', value: (v) => list(v.sites) }]),
  },
  ending: instead<Answer<'vm.seal'>>(
    ({ name, sites }) => `the secrets of ${name} are sealed for ${sites.join(', ')}`,
  ),
  timeout: '30s',
  run: seal,
}

async function seal(session: Session): Promise<number> {
  const secrets = Object.fromEntries(session.list('secret').map(sourceOf))
  const names = Object.keys(secrets)
  if (names.length === 0) usage('--secret is missing', 'godwit vm seal --help')
  const { spec, vm } = await session.get('vm.show', { name: session.word('vm') })
  const { secretSealer } = await import('../../credentials/secrets.ts')
  const to = { site: session.text('for') ?? vm.site, project: spec.project }
  const envelope = await secretSealer(session)({ ...to, secrets, folder: session.io.cwd })
  await session.print('vm-sealed', 'vm.seal', {
    name: vm.id,
    envelope,
    secrets: names,
    dryRun: session.has('dryRun'),
  })
  session.noteDryRun()
  return 0
}

/** Parses one --secret flag. The error does not repeat the text, because the operator may have typed the secret itself. */
function sourceOf(text: string): [string, { file: string } | { env: string }] {
  const [, name = '', kind, place = ''] =
    /^([\w-]{1,63})=(file|env):(.+)$/.exec(text) ??
    usage('--secret: write NAME=file:PATH or NAME=env:VARIABLE')
  return [name, kind === 'file' ? { file: place } : { env: place }]
}
