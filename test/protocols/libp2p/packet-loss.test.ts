/** What the counts of TCP say about the loss on a link. */
import test from 'ava'
import { PacketLoss, socketsIn } from '../../../protocols/libp2p/packet-loss.ts'

/** As iproute2 6.1 prints it. */
const socket = (there: string, sent: number, more = ''): string =>
  `0      0      10.99.1.10:55576 ${there} cubic wscale:10,10 rto:220 rtt:16.167/5.695 mss:1448 bytes_sent:516112 ` +
  `bytes_retrans:16112 segs_out:${sent + 2} segs_in:653 data_segs_out:${sent} send 2866085bps ${more} minrtt:10\n`

test('packets that arrived twice were late, not lost', (t) => {
  const text =
    socket('10.99.2.10:4000', 765, 'retrans:0/24 dsack_dups:4') +
    socket('[::ffff:10.99.2.11]:4000', 9) +
    socket('[fd00::7]:4710', 5, 'retrans:1/2') +
    '0 0 10.99.1.10:4000 10.99.2.12:9 cubic segs_out:1\n'
  t.deepEqual(
    [...socketsIn(text).values()],
    [
      { address: '10.99.2.10', sent: 765, again: 20 },
      { address: '10.99.2.11', sent: 9, again: 0 },
      { address: 'fd00::7', sent: 5, again: 2 },
    ],
  )
})

test('loss is known after enough packets, and forgotten once the link is good again', async (t) => {
  let sent = 100
  let again = 1
  const read: string[][] = []
  const loss = new PacketLoss((addresses) => {
    read.push([...addresses])
    return Promise.resolve(socket('10.0.0.1:4000', sent, `retrans:0/${again}`))
  })
  const at = async (minute: number): Promise<number | undefined> => {
    loss.to('10.0.0.1', minute * 60_000)
    await new Promise(setImmediate)
    return loss.to('10.0.0.1', minute * 60_000)
  }
  t.is(await at(0), undefined)
  ;[sent, again] = [1_000, 50]
  const bad = (await at(1)) ?? 0
  t.true(bad > 0.045 && bad < 0.055, String(bad))
  t.is(await at(1.1), bad)
  t.is(read.length, 2)
  sent += 10_000
  t.true(((await at(60)) ?? 1) < 0.001)
  t.is(loss.to('mast.example', 0), undefined, 'a name is not looked up')
  t.deepEqual(new Set(read.flat()), new Set(['10.0.0.1']))
})
