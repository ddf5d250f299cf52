/** A change that was prepared from an older state never undoes what somebody else has changed meanwhile. */
import test from 'ava'
import { specNamed } from '../../../simulator/operators.ts'
import { TypedMesh } from '../typed-mesh.ts'

test('vm set --if-digest is refused once the spec has changed', async (t) => {
  const mesh = new TypedMesh([1])
  mesh.value('aa-1', 'vm.create', { spec: specNamed('db') })
  const shown = () =>
    mesh.value<{ digest: string; spec: { tags: string[] } }>('aa-1', 'vm.show', { name: 'db' })
  const { digest } = shown()
  await mesh.type(`vm set db --tag web --if-digest ${digest}`)
  t.regex(await mesh.type(`vm set db --tag mail --if-digest ${digest}`, 'aa-1', 2), /somebody has changed db/)
  t.deepEqual(shown().spec.tags, ['web'])
})

test('a rule is not removed if another has taken its number', async (t) => {
  const mesh = new TypedMesh([1])
  await mesh.type('network create shop --subnet 10.77.0.0/16')
  await mesh.type('network rule add shop allow --from web --to db')
  const [, ifRule] = /remove rule 1: (.*)/.exec(await mesh.type('network rule remove shop 1 --dry-run')) ?? []
  await mesh.type('network rule add shop deny --from db --to internet --at 1')
  t.throws(() => mesh.value('aa-1', 'network.rule.remove', { name: 'shop', number: 1, ifRule }))
  mesh.value('aa-1', 'network.rule.remove', { name: 'shop', number: 2, ifRule })
  t.notRegex(await mesh.type('network rule list shop'), /allow/)
})
