/** Adds a row of each kind to the spec's options before the schema is built, as a developer would, and follows the keys. */
import test from 'ava'
import { SPEC_OPTIONS, type SpecOption } from '../../../node/vm/spec/spec-options.ts'

const words = { description: 'for the test', summary: 'for the test' }
Object.assign(SPEC_OPTIONS, {
  clockBase: { ...words, word: 'base', choices: ['utc', 'localtime'] },
  videoMiB: { ...words, word: 'size', min: 1, max: 256 },
  serial: { ...words, word: 'text', pattern: /^\w+$/, advice: 'write a word', lengthMax: 20 },
  balloon: { ...words, isSwitch: true },
} satisfies Record<string, SpecOption>)
const { served, type } = await import('../cli/support.ts')
const { Mesh } = await import('../mesh.ts')

const FLAGS = '--clock-base localtime --video-mib 16 --serial 007 --no-balloon'
const KEYS = { clockBase: 'localtime', videoMiB: 16, serial: '007', balloon: false }

test('vm create and vm set have a flag for each, and send only those that were typed', async (t) => {
  const peer = await served()
  t.teardown(peer.end)
  const asked = async (line: string): Promise<unknown> => {
    const { exit, stderr } = await type(peer, line.split(' '))
    return exit === 0 ? peer.peer.asked.at(-1)?.params : stderr
  }
  t.like(await asked(`vm create web --image base --no-start ${FLAGS}`), { spec: KEYS })
  t.deepEqual(await asked(`vm set web ${FLAGS}`), { name: 'web', changes: KEYS, dryRun: false })
  t.deepEqual(await asked('vm set web --balloon'), { name: 'web', changes: { balloon: true }, dryRun: false })
  t.regex(String(await asked('vm set web --video-mib much')), /--video-mib much: write a number/)
  t.regex(String(await asked('vm create -f web.yaml --serial 1')), /write serial into web.yaml/)
})

test('the keys are checked, and reach the guest at another site', (t) => {
  const mesh = new Mesh([
    { name: 'aa', peers: 1 },
    { name: 'bb', peers: 1 },
  ])
  const vm = mesh.running('web', 'aa-1')
  // A host that announces nothing counts as one of the first release.
  for (const host of mesh.cluster.hosts)
    host.abilities = { machines: [1], uefi: true, v2: true, bridges: [], vlans: [] }
  mesh.run(10_000)
  const set = (changes: object) => mesh.answer('aa-1', 'vm.set', { name: 'web', changes, dryRun: false })
  for (const wrong of [{ clockBase: 'moon' }, { videoMiB: 257 }, { serial: 'a,b' }, { balloon: 1 }])
    t.like(set(wrong), { failure: { code: 'USAGE' } })
  t.like(set(KEYS), { value: { atNextStart: Object.keys(KEYS) } })
  mesh.movesTo('aa-1', 'web', 'bb')
  t.like(JSON.parse(mesh.context('bb-1').vms.startedSpec(vm) ?? '{}'), KEYS)
})
