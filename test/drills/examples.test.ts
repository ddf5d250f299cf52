/** The examples of docs/guides/tools.md, each with its real program and real peers. It needs root. */
import '../own-network.ts'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import ava, { type ExecutionContext } from 'ava'
// @ts-expect-error It has no types.
import { Provider } from 'oidc-provider'
import type { StatusView } from '../../node/rpc/views.ts'
import { createGuest, importGuest, vmNamed } from '../e2e/guests.ts'
import { freePorts, LAUNCHER, Mesh, must, type Peer, until } from '../e2e/support.ts'
import { smallImage } from '../guest/server-image.ts'
import { fromConda } from '../lab/conda.ts'
import { openRegistry } from '../lab/registry.ts'
import { Browser } from './console/browser.ts'

const LIMIT_MS = 15 * 60_000
const EXAMPLES = join(import.meta.dirname, '../../docs/examples')
// The example of single sign-on has a proxy with its own login, and asks for this setting.
process.env['GODWIT_HTTP_TOKENS'] = 'off'
const mesh = new Mesh()
const file = (name: string): string => join(mesh.folder, name)
const example = (name: string): string => readFileSync(join(EXAMPLES, name), 'utf8')
let quay: Peer
let mast: Peer

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))

/** In a folder of its own, which is also HOME, with `godwit` as typed at that peer. */
async function sh(folder: string, script: string, at = quay): Promise<string> {
  mkdirSync(file(folder), { recursive: true })
  const PATH = `${file('bin')}:${dirname(process.execPath)}:${process.env['PATH']}`
  const env = { ...process.env, PATH, HOME: file(folder), GODWIT_CONFIG: at.config, LC_ALL: 'C.UTF-8' }
  const running = promisify(execFile)('sh', ['-ec', script], { cwd: file(folder), env })
  running.child.stdin?.end()
  return (
    await running.catch((error: Error & { stdout: string }) =>
      Promise.reject(new Error(error.message + error.stdout)),
    )
  ).stdout
}

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  mkdirSync(file('bin'))
  symlinkSync(LAUNCHER, file('bin/godwit'))
  cpSync(join(EXAMPLES, 'signed-images'), file('containers'), { recursive: true })
  const withPolicy = [
    'unshare',
    '--mount',
    'sh',
    '-ec',
    `mount --bind ${file('containers')} /etc/containers; exec "$@"`,
    'sh',
  ]
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  mast = await mesh.peer('mast', 'hill', { driver: 'tcg', prefix: withPolicy })
  await mesh.form(quay, mast)
  await importGuest(mesh, quay, 'tiny', { randomMiB: 32 })
})
ava.after.always(() => mesh.close())

test('OpenTofu creates a VM, changes it in place, refuses another name, and deletes it', async (t) => {
  const tofu = fromConda('opentofu', 'tofu')
  const apply = (memory: string, name = 'wiki', ending = ''): Promise<string> =>
    sh(
      'tofu',
      `cat >main.tf <<END
module "wiki" {
  source = "${EXAMPLES}/opentofu"
  name   = "${name}"
  site   = "harbour"
  spec   = { memory = "${memory}", disks = [{ image = "tiny" }] }
}
END
      ${tofu} init -no-color && ${tofu} apply -auto-approve -no-color ${ending}`,
    )
  await apply('32MiB')
  const before = await vmNamed(mesh, quay, 'wiki')
  t.is(before?.state, 'running')
  t.regex(await apply('32MiB'), /No changes/)
  await apply('48MiB')
  t.like(await vmNamed(mesh, quay, 'wiki'), { id: before?.id, memoryMiB: 48 })
  t.regex(await apply('48MiB', 'notes', '2>&1 || true'), /This module manages harbour\/wiki/)
  t.like(await vmNamed(mesh, quay, 'wiki'), { id: before?.id })
  t.regex(await apply('48MiB'), /No changes/)
  await sh('tofu', `${tofu} destroy -auto-approve`)
  t.is(await vmNamed(mesh, quay, 'wiki'), undefined)
})

test('Ansible reaches a guest of another site through the inventory', async (t) => {
  await sh(
    'ansible',
    `godwit image import small ${await smallImage()}; godwit vm create db --image small --memory 128MiB --nic user`,
    mast,
  )
  await until(
    'the boot',
    async () => (await sh('ansible', 'godwit vm logs db', mast)).includes('small-linux: ready'),
    LIMIT_MS,
  )
  await until('quay to list it', async () => (await vmNamed(mesh, quay, 'db'))?.state === 'running')
  const said = await sh(
    'ansible',
    `ssh-keygen -q -t ed25519 -N '' -f key
    godwit vm exec hill/db -- sh -c "echo '$(cat key.pub)' >/root/.ssh/authorized_keys"
    ANSIBLE_SSH_ARGS='-oUserKnownHostsFile=known -oStrictHostKeyChecking=accept-new' ansible site_hill -i ${EXAMPLES}/ansible/inventory -u root --private-key key -T 120 -m raw -a 'echo $((6 * 7))' \
      2>&1 </dev/null | cat
    godwit vm delete hill/db --yes`,
  )
  t.regex(said, /db\.hill \| CHANGED \| rc=0 >>\s+42/)
})

test('the commands of the unit apply what git has pulled', async (t) => {
  const unit = [...example('git/godwit-apply.service').matchAll(/^ExecStart=(.*)$/gm)]
    .map(([, line]) => line)
    .join('\n')
  const push = (memory: string): Promise<string> =>
    sh(
      'git',
      `git init -q origin; cd origin
      echo '{ vm: till, site: harbour, memory: ${memory}, disks: [{ image: tiny }] }' >till.yaml
      git add .; git -c user.name=test -c user.email=test@example.org commit -qm ${memory}`,
    )
  await push('32MiB')
  await sh('git', `git clone -q origin mesh; cd mesh\n${unit}`)
  await push('48MiB')
  await sh('git', `cd mesh\n${unit}`)
  t.like(await vmNamed(mesh, quay, 'till'), { state: 'running', memoryMiB: 48 })
  await sh(
    'git',
    `cp ${EXAMPLES}/git/* .; sed -i 's#=godwit apply#=${file('bin/godwit')} apply#' *.service; systemd-analyze verify ./godwit-apply.*`,
  )
  await sh('git', 'godwit vm delete till --yes')
})

test('oauth2-proxy shows the page after a login with OpenID Connect, to one domain only', async (t) => {
  const [issuerPort, port] = await freePorts(2)
  const issuer = `http://127.0.0.1:${issuerPort}`
  const front = `http://localhost:${port}`
  const provider = new Provider(issuer, {
    clients: [{ client_id: 'godwit', client_secret: 'secret', redirect_uris: [`${front}/oauth2/callback`] }],
    claims: { email: ['email', 'email_verified'] },
    findAccount: (_: unknown, id: string) => ({
      accountId: id,
      claims: () => ({ sub: id, email: id, email_verified: true }),
    }),
  }) as { callback(): () => void }
  const server = createServer(provider.callback()).listen(issuerPort, '127.0.0.1')
  await once(server, 'listening')
  const config = example('sso/oauth2-proxy.cfg')
    .replace('https://login.example.org', issuer)
    .replace('https://ops.example.org', front)
    .replace(':4180', `:${port}`)
    .replace(':4780', `:${quay.ports.http}`)
  writeFileSync(file('sso.cfg'), `${config}cookie_secure = false\n`)
  const env = { OAUTH2_PROXY_CLIENT_SECRET: 'secret', OAUTH2_PROXY_COOKIE_SECRET: 'c'.repeat(32) }
  const proxy = spawn(fromConda('oauth2-proxy'), ['--config', file('sso.cfg')], { env, stdio: 'ignore' })
  const browser = await Browser.open()
  t.teardown(() => (proxy.kill(), server.close().closeAllConnections(), browser.close()))
  await until('the proxy', () =>
    fetch(`${front}/ping`).then(
      ({ ok }) => ok,
      () => false,
    ),
  )
  // The provider's own pages would ask for a font.
  await browser.do('Network.setBlockedURLs', { urls: ['https://*'] })
  for (const [email, wanted] of [
    ['visitor@example.com', /403/],
    ['staff@example.org', /as quay at harbour sees it/],
  ] as const) {
    await browser.do('Network.clearBrowserCookies')
    await browser.visit(front)
    const step = `{
      const form = document.querySelector('form[action*="/interaction/"]')
      if (form?.login) [form.login.value, form.password.value] = ['${email}', 'any']
      if (form && !form.dataset.sent) form.dataset.sent = form.submit()
      document.body?.innerText ?? ''
    }`
    await until(`${email} to see ${wanted}`, async () =>
      wanted.test(await browser.run<string>(step).catch(() => '')),
    )
  }
  await until('the stream of the page', () => browser.run(`document.title.includes('quay')`))
  t.is((await fetch(`${front}/v1/vms`, { redirect: 'manual' })).status, 302)
})

test('a host with the policy takes a signed image, and refuses another', async (t) => {
  const registry = await openRegistry(file('registry'))
  t.teardown(() => (registry.close(), sh('signed', 'gpgconf --kill all')))
  const host = `127.0.0.1:${registry.port}`
  for (const name of ['policy.json', 'registries.d/example.yaml']) {
    const text = example(`signed-images/${name}`).replace('registry.example.org', host)
    writeFileSync(
      file(`containers/${name}`),
      text.replace('https://signatures.example.org', `file://${file('signatures')}`),
    )
  }
  const copy = `skopeo --insecure-policy --registries.d ${file('containers/registries.d')} copy -q --dest-tls-verify=false --authfile ${registry.authFile}`
  await sh(
    'signed',
    `gpg --batch --quiet --passphrase '' --quick-generate-key release@example.org rsa2048
    gpg --export >${file('containers/release.gpg')}
    umoci init --layout app; umoci new --image app:1; umoci insert --image app:1 /bin/busybox /bin/sh
    ${copy} oci:app:1 docker://${host}/plain:1
    ${copy} --sign-by release@example.org oci:app:1 docker://${host}/signed:1`,
  )
  const pull = (name: string) =>
    mesh.godwit(mast, [
      'image',
      'import',
      name,
      `docker://${host}/${name}:1`,
      '--insecure',
      '--authfile',
      registry.authFile,
    ])
  must(await pull('signed'))
  t.regex((await pull('plain')).err, /signature was required.*policy\.json of the peer's host/)
})

test('a first replica needs little of the link after the disks came on a USB disk', async (t) => {
  await createGuest(mesh, quay, 'web', 'tiny')
  await sh('usb', 'godwit vm export web usb/web')
  await sh('usb', 'godwit image import web-seed usb/web/disk0.qcow2', mast)
  const traffic = async (): Promise<number> =>
    (await mesh.ask<StatusView>(mast, 'status')).traffic?.totalBytes ?? NaN
  const before = await traffic()
  await sh('usb', 'godwit vm protect web --replica hill --rpo 30s')
  await until('a replica', async () => (await vmNamed(mesh, quay, 'web'))?.safeAt !== undefined)
  await until('the count of its bytes', async () => (await traffic()) > before)
  const bytes = (await traffic()) - before
  t.log(`${bytes} bytes for 32 MiB of data`)
  t.true(bytes < 2 * 1024 ** 2)
  await sh('usb', 'godwit image rm web-seed --yes', mast)
})
