/** A destination may hear of a move before its copy of the mesh's log does, when that still ends with a cancelled move of the VM. */
import test from 'ava'
import { message, PROTOCOL } from '../../../../protocols/move/messages.ts'
import { Mesh } from '../../mesh.ts'

test('the first message of a move that follows a cancelled one is answered', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const job = mesh.move('aa-1', 'web', 'bb-1', { bwlimit: 10_000 })
  mesh.until('the mesh knows of it', () => mesh.handOver('bb-1', id)?.m === job)
  mesh.value('aa-1', 'job.cancel', { name: job, force: false })
  mesh.until('it is cancelled', () => mesh.handOver('bb-1', id)?.state === 'cancelled')
  mesh.until(
    'its room is free again',
    () => mesh.context('bb-1').agreement.site.state.reservations[id] === undefined,
  )

  const answers: string[] = []
  const { transport } = mesh.context('aa-1').ports
  const { id: to } = mesh.host('bb-1').terms
  const bb = mesh.context('bb-1').ports.transport
  const send = bb.send.bind(bb)
  bb.send = (peer, protocol, frame, options) => {
    if (protocol === PROTOCOL) answers.push(message.decode(frame).kind)
    send(peer, protocol, frame, options)
  }
  transport.send(
    to,
    PROTOCOL,
    message.encode({ kind: 'seed', m: `${job.slice(0, -2)}ZZ`, vm: id, images: [] }),
  )
  mesh.until('the destination answers', () => answers.length > 0)
  t.is(answers[0], 'seeded')
})
