/** `status` names the VMs that would be lost with their hosts, until they have a copy or their owner accepts that. */
import test from 'ava'
import { TypedMesh } from '../../typed-mesh.ts'

test('a VM without a copy is a note at every site, which a replica or its owner ends', async (t) => {
  const mesh = new TypedMesh([1, 1])
  for (const name of ['db', 'web']) mesh.running(name, 'aa-1')
  await mesh.type('vm protect web --every 1h')
  const noted = async (): Promise<string | undefined> => {
    mesh.run(60_000)
    const said = await mesh.type('status', 'bb-1')
    t.regex(said, /^All is well/)
    return /^(.*) ha(?:s|ve) no copy outside/m.exec(said)?.[1]
  }
  t.is(await noted(), 'aa/db and aa/web')

  await mesh.type('vm protect db --replica bb')
  t.is(await noted(), 'aa/web')

  const [, advice = ''] = /accept the risk: godwit (.*)/.exec(await mesh.type('status', 'bb-1')) ?? []
  const rule = await mesh.type('vm protect web')
  t.regex(await mesh.type(advice, 'bb-1'), /changed now: +expendable/)
  t.is(await noted(), undefined)
  t.is(await mesh.type('vm protect web'), rule)

  await mesh.type('vm clone web twin')
  t.is(await noted(), 'aa/twin')
  await mesh.type('vm set web --no-expendable')
  t.is(await noted(), 'aa/twin and aa/web')
})
