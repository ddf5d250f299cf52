import test from 'ava'
import { plainText, purposeOf } from '../../../../node/base/events/plain-text.ts'
import { OPERATIONS } from '../../../../node/rpc/operations.ts'
import { PEER_QUESTIONS } from '../../../../node/rpc/peer-questions.ts'
import { isNoted } from '../../../../node/rpc/request-permissions.ts'
import { MESH } from '../../../../node/state/mesh-machine.ts'
import { SITE } from '../../../../node/state/site-machine.ts'

test('every request and proposal that is journaled has plain words', (t) => {
  const requests = Object.keys({ ...OPERATIONS, ...PEER_QUESTIONS }).filter(isNoted)
  const proposals = [...Object.entries(MESH.rows), ...Object.entries(SITE.rows)].flatMap(([kind, { by }]) =>
    by.role === 'operator' ? kind : [],
  )
  t.deepEqual(
    [...requests, ...proposals].filter((name) => purposeOf(name) === undefined),
    [],
  )
})

test('a request is told with its asker, its subject and its refusal', (t) => {
  const rows = {
    'vm.user-data web by hill/mast': 'hill/mast asked to read the user data of web',
    'vm-delete signed by hill/mast': 'hill/mast asked to delete VM signed',
    'operator-set by hill/mast, refused: no': 'hill/mast asked to change an operator, refused: no',
    'vm.exec signed by SHA256:abc': 'signer SHA256:abc asked to run a command in a VM',
    'point.page web by hill/mast, refused: no': 'hill/mast asked to use "point page" on web, refused: no',
  }
  for (const [text, plain] of Object.entries(rows)) t.is(plainText({ code: 'peer-request', text }), plain)
})
