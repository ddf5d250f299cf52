import test from 'ava'
import { explained } from '../../../node/drivers/qemu/start-messages.ts'
import { vmSpec } from '../../../node/vm/spec/spec-checks.ts'
import { writeSpec } from '../../../node/vm/spec/stored-spec.ts'
import { whyPortTaken } from '../../../node/placement/taken-ports.ts'

const forwarding = (id: string, ...forwards: string[]) => ({
  id,
  name: id,
  host: 'quay',
  wanted: 'running' as const,
  spec: writeSpec(
    vmSpec.parse({ name: id, disks: [{ image: 'debian' }], nics: [{ kind: 'user', forwards }] }),
  ),
})

test('two VMs that run on one host cannot have the same port', (t) => {
  const web = forwarding('web', '8022:22', '8080:80')
  const why = (...forwards: string[]) => whyPortTaken(forwarding('db', ...forwards), 'quay', [web])?.why
  t.is(why('8022:22'), 'port 8022/tcp is in use by web')
  t.is(why('9000:9000', '127.0.0.1:8080:443'), 'port 8080/tcp is in use by web')
  t.is(why('8022:22/udp', '8023:22'), undefined)
  t.is(whyPortTaken(web, 'quay', [web]), undefined)
  t.is(whyPortTaken(forwarding('db', '8022:22'), 'heron', [web]), undefined)
  t.is(whyPortTaken(forwarding('db', '8022:22'), 'quay', [{ ...web, wanted: 'stopped' }]), undefined)
})

test("QEMU's message about a port that another program has is explained", (t) => {
  const line = (rule: string): string =>
    `web: qemu-system-x86_64: -netdev user,id=net0,hostfwd=${rule}: Could not set up host forwarding rule '${rule}'`
  t.regex(
    explained(line('tcp::8022-:22'), 'web').why,
    /^port 8022\/tcp of its host is in use; `godwit vm set web --forward/,
  )
  t.regex(explained(line('udp:192.0.2.9:53-:53'), 'web').why, /in use at 192\.0\.2\.9, or that is no address/)
  t.is(explained('web: qemu-system-x86_64: no such device', 'web').why, 'no such device')
})
