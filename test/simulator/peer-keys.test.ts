import { randomBytes } from 'node:crypto'
import test from 'ava'
import { seal, unseal } from '../../node/vm/user-data/envelope.ts'
import { sealingKeyOf } from '../../protocols/libp2p/sealing-keys.ts'
import { realKeys } from '../../simulator/peer-keys.ts'

test('only the simulated host for whose id a secret was sealed opens it', (t) => {
  const values = new Map([['pay', 'sesame']])
  const sealed = seal(
    values,
    { site: 'hill', project: 'default' },
    [sealingKeyOf(realKeys('hill-1').id)],
    () => randomBytes(32),
  )
  t.deepEqual(unseal(sealed, realKeys('hill-1').sealing.own), values)
  t.is(unseal(sealed, realKeys('hill-2').sealing.own), undefined)
})
