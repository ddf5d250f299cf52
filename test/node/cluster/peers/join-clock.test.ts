/** Whether a token has expired is for its issuer to say: the clock of a newcomer may be wrong. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { readConfig } from '../../../../node/base/config/config.ts'
import { joinMesh } from '../../../../node/cluster/data-folder/init.ts'
import { encodeToken } from '../../../../protocols/join/token.ts'
import { openJoinListener } from '../../../../protocols/libp2p/join-listener.ts'
import { newPrivateKey, peerIdOf } from '../../../../protocols/libp2p/identity.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { valueOf } from '../../../migration/gateway/support.ts'
import { refusalOf } from '../../../refusals.ts'

test('a token that has expired by this host’s clock is shown to its issuer, and the clock is named when nobody answers', async (t) => {
  const folder = await mkdtemp(join(tmpdir(), 'godwit-join-'))
  t.teardown(() => rm(folder, { recursive: true, force: true }))
  const issuer = newPrivateKey()
  const mesh = '01JZ0000000000000000000002'
  const joinListener = await openJoinListener({
    privateKey: issuer,
    listen: ['/ip4/127.0.0.1/tcp/0'],
    handler: (_from, _hello, _address, reply) =>
      reply(ok({ meshId: mesh, siteId: 'abcd1234', founder: false, peers: [] })),
  })
  const token = encodeToken({
    mesh,
    id: '01JZ0000000000000000000001',
    secret: new Uint8Array(32),
    issuer: peerIdOf(issuer),
    addresses: joinListener.addresses(),
    expiresMs: Date.UTC(2020, 0, 1),
  })
  const joins = async (name: string): ReturnType<typeof joinMesh> => {
    const { config } = valueOf(await readConfig({ 'data-dir': join(folder, name), config: '/dev/null' }, {}))
    return joinMesh(config, { token, site: 'hill', name })
  }
  t.like(await joins('early'), { ok: true })
  await joinListener.close()
  const late = await joins('late')
  t.like(late, { ok: false, failure: { code: 'TOKEN_REFUSED', why: 'expired' } })
  t.regex(refusalOf(late), /expired at 2020-01-01T.*the clock of this host shows 20/)
})
