/** `vm set --now` changes the spec with one request, and the running guest with a second one. */
import test from 'ava'
import { failed } from '../../../protocols/outcome.ts'
import { TypedMesh } from '../typed-mesh.ts'
import { served, type, vmView } from './support.ts'

test('if the host is lost between the two requests, the command says that the spec is changed', async (t) => {
  const peer = await served({
    'vm.set': { id: vmView.id, name: 'web', state: 'running', atOnce: [], atNextStart: ['cpus'] },
    'vm.plug': () => failed({ code: 'PEER_UNREACHABLE', peer: 'crane', afterMs: 0, effect: 'none' }),
  })
  t.teardown(peer.end)
  const { exit, stderr } = await type(peer, ['vm', 'set', 'web', '--cpus', '2', '--now'])
  t.is(exit, 5)
  t.regex(stderr, /the spec is changed[^]*crane is not connected/)
  t.notRegex(stderr, /nothing was changed/)
})

test('a dry run refuses a change that the spec has already, and that the running guest cannot get', async (t) => {
  const mesh = new TypedMesh([1])
  await mesh.type('vm create web --image base --cpus 2')
  await mesh.type('vm set web --cpus 1')
  for (const flags of ['--cpus 1 --now', '--now'])
    for (const dry of [' --dry-run', ''])
      t.regex(await mesh.type(`vm set web ${flags}${dry}`, 'aa-1', 2), /cannot get this while it runs/)
})
