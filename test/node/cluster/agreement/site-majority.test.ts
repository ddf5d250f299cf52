import test from 'ava'
import { majorityOf, type SitePeer } from '../../../../node/cluster/agreement/site-majority.ts'

const peer = (name: string, more: Partial<SitePeer> = {}): SitePeer => ({
  peer: name,
  kind: 'host',
  votes: true,
  isUp: true,
  ...more,
})
const idle = { votes: false }
const far = peer('w', { kind: 'remote-witness' })

test('a site survives each single failure only with three voters that are up', (t) => {
  t.like(majorityOf([peer('a'), peer('b', idle)]), { holds: true, needs: ['a'], lacks: 'witness' })
  t.like(majorityOf([peer('a'), peer('b', idle), peer('c', idle)]), { needs: ['a'], lacks: 'time' })
  t.like(majorityOf([peer('a'), peer('b'), far]), { survivesCut: true, lacks: 'nothing' })
  t.deepEqual(majorityOf([peer('a'), peer('b', { isUp: false }), far]), {
    holds: true,
    needs: ['a', 'w'],
    survivesCut: false,
    silent: ['b'],
    lacks: 'silent-voters',
  })
})
