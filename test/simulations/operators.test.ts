import test from 'ava'
import { COMMANDS } from '../../simulator/commands.ts'
import { OPERATIONS } from '../../node/rpc/operations.ts'
import { seedsHold } from './seeds.ts'

test('operators: a few seeds hold', (t) => {
  seedsHold(t, { scenario: 'operators', peers: 8, seeds: 4 })
})

test('the scenario has a row for every command that changes something', (t) => {
  // The simulator has no BitTorrent clients, no status endpoints and no other machines, and its guests have no console, screen or agent.
  const outside = new Set([
    'image.publish',
    'image.unpublish',
    'token.create-operator',
    'token.create-viewer',
    'operator.remove',
    'operator.set',
    'vm.console',
    'vm.screen',
    'vm.exec',
    'vm.forward',
    'vm.files',
  ])
  const changing = Object.entries(OPERATIONS).flatMap(([method, { changes }]) => (changes ? [method] : []))
  t.deepEqual(
    changing.filter((method) => !outside.has(method) && !Object.hasOwn(COMMANDS, method)),
    [],
  )
})
