import { spawnSync } from 'node:child_process'
import test from 'ava'
import { GUARD } from '../../../node/cli/imports/new-images.ts'

test('the guard of a killed import removes only the images that its own jobs have named', (t) => {
  const godwit = ['sh', '-c', 'echo "$*"; [ "$*" = "job watch DONE" ]', 'godwit']
  const input = 'DONE own\nFAILED taken\n'
  const { stdout } = spawnSync('sh', ['-c', GUARD, 'sh', ...godwit], { input, encoding: 'utf8' })
  t.deepEqual(stdout.match(/^image .*/gm), ['image rm own --yes'])
})
