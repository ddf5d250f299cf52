/** `join` typed again: after a lost answer, and after it has succeeded. */
import { connect, createServer } from 'node:net'
import test from 'ava'
import type { TokenView } from '../../node/rpc/views.ts'
import { openFolder } from '../../node/cluster/data-folder/open.ts'
import { decodeToken, encodeToken } from '../../protocols/join/token.ts'
import { key } from '../../storage/keyspace.ts'
import { Mesh, must, type Peer, type Ran, until } from '../e2e/support.ts'
import { listening } from '../protocols/web/servers.ts'

/** Several times what the test needs to see the admission. */
const ANSWER_MS = 1_000

test('the first peer of a site repeats its join with a new token, after a second one has joined', async (t) => {
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  // Two issuers, because a join listener hears five attempts a minute from one address.
  const crane = await mesh.peer('crane', 'harbour')
  const heron = await mesh.peer('heron', 'harbour')
  const gull = await mesh.peer('gull', 'moor')
  const tern = await mesh.peer('tern', 'moor')
  await mesh.form(crane, heron)
  const create = (issuer: Peer): Promise<{ token: string; id: string }> =>
    mesh.ask(issuer, 'token.create', { limited: false })
  const join = (peer: Peer, input: string, site = 'moor'): Promise<Ran> =>
    mesh.godwit(peer, ['join', '--site', site], { input })

  const lost = await create(crane)
  const content = decodeToken(lost.token)
  if (!content.ok) return t.fail('no token')
  let cut: (() => void) | undefined
  const slow = createServer((near) => {
    const far = connect(crane.ports.join, '127.0.0.1').on('error', () => {})
    near.pipe(far).on('data', (bytes) => setTimeout(() => near.write(bytes), ANSWER_MS))
    cut = () => void [near.destroy(), far.destroy()]
  })
  const addresses = [`/ip4/127.0.0.1/tcp/${await listening(t, slow)}`]
  const first = join(gull, encodeToken({ ...content.value, addresses }))
  await until('the admission', async () =>
    (await mesh.ask<TokenView[]>(heron, 'token.list')).some(
      ({ id, state }) => id === lost.id && state === 'used',
    ),
  )
  cut?.()
  t.regex((await first).err, /the mesh may have admitted this peer: repeat the command/)
  must(await join(tern, (await create(crane)).token))

  const { token } = await create(heron)
  t.regex((await join(gull, token, 'hill')).err, /an earlier join has admitted this peer as moor\/gull/)
  must(await join(gull, token))
  await Promise.all([mesh.up(gull), mesh.up(tern)])
  await until(
    'the site to have a leader',
    async () => (await mesh.godwit(tern, ['raft', 'health', '--group', 'site'])).code === 0,
  )

  await mesh.end(gull, 'SIGTERM')
  must(await join(gull, token))
  t.regex((await join(gull, (await create(crane)).token)).err, /if its join was completed: godwit up/)
  const folder = await openFolder(gull.folder)
  if (!folder.ok) return t.fail('the folder does not open')
  t.deepEqual(folder.value.store.recovered(key('quarantine')), [])
  await folder.value.store.close()
})
