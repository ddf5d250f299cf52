import test from 'ava'
import { ok } from '../../../protocols/outcome.ts'
import { fakeIo, refusing, served, stoppedVm, type, vmView } from './support.ts'

const VMS = { web: vmView, db: stoppedVm } as const
const unknown = refusing({ code: 'NOT_FOUND', what: 'vm', name: 'wbe' })
const answerFor = ({ name }: { name: keyof typeof VMS }) =>
  name in VMS ? ok({ ...VMS[name], wanted: 'stopped', state: 'stopped' }) : unknown()
const peer = await served({
  'vm.stop': answerFor,
  'vm.show': ({ name }: { name: keyof typeof VMS }) => (name in VMS ? ok({ vm: VMS[name] }) : unknown()),
  'vm.delete': ({ name }: { name: keyof typeof VMS }) =>
    name in VMS ? ok({ id: `${name}-id`, name }) : unknown(),
})
test.after.always(() => peer.end())

test('a command for several VMs prints one list, in the order of the names', async (t) => {
  const said = await type(peer, ['vm', 'stop', 'db', 'web', 'db', '-o', 'name'])
  t.is(said.exit, 0, said.stderr)
  t.is(said.stdout, 'harbour/db\nharbour/web\n')
})

test('what fails for one VM is done for the others: exit status 7', async (t) => {
  const said = await type(peer, ['vm', 'stop', 'web', 'wbe', 'db', '-o', 'json'])
  t.is(said.exit, 7)
  const { failures, items, kind } = JSON.parse(said.stdout)
  t.is(kind, 'vm')
  t.deepEqual(
    items.map(({ name }: { name: string }) => name),
    ['web', 'db'],
  )
  t.like(failures, [{ code: 'NOT_FOUND', exit: 8, details: { name: 'wbe' } }])
  t.like(JSON.parse(said.stderr.split('\n')[0] ?? ''), { kind: 'error', code: 'NOT_FOUND' })
})

test('if all fail in the same way, that is the exit status', async (t) => {
  const said = await type(peer, ['vm', 'stop', 'wbe', 'bw', '-o', 'json'])
  t.is(said.exit, 8)
  t.is(said.stdout, '')
})

test('one question for all VMs that a command deletes', async (t) => {
  const io = fakeIo({ stdinTty: true, stderrTty: true, stdin: 'y' })
  const said = await type(peer, ['vm', 'delete', 'web', 'db'], io)
  t.is(said.exit, 0, said.stderr)
  t.is(said.stderr, 'Delete VMs harbour/web harbour/db and their disks? [y/N] ')
  t.is(said.stdout, 'ID       NAME\nweb-id   web\ndb-id    db\n')

  const no = await type(
    peer,
    ['vm', 'delete', 'web', 'db'],
    fakeIo({ stdinTty: true, stderrTty: true, stdin: 'n' }),
  )
  t.is(no.exit, 1)
  t.is(no.stderr, 'Delete VMs harbour/web harbour/db and their disks? [y/N] nothing was changed\n')
})
