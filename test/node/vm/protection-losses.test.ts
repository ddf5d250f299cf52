/** What a change of a rule takes away. */
import test from 'ava'
import { lossesOfFailover, lossesOfRule } from '../../../node/vm/protection/protection-losses.ts'

test('a retention is shorter if any point would go sooner', (t) => {
  const isShorter = (before: string | undefined, keep: string | undefined): boolean =>
    lossesOfRule({ every: '1h', keep: before }, { every: '1h', keep }).length > 0
  t.true(isShorter('7d', '6d'))
  t.true(isShorter('7d', '1d,1y'), 'the hours of the second day go')
  t.true(isShorter('1d,6mo', '1d,52w'), 'a month may begin within a week')
  t.true(isShorter('90d', undefined), 'the default is shorter')
  t.false(isShorter(undefined, '2d,30d'))
  t.false(isShorter('1d,4w', '24h,28d'))
  t.false(isShorter('1d,6mo', '1y'))
})

test('each kind of protection that ends is named, and one that is added is not', (t) => {
  const backups = [{ to: '/nas', via: 'harbour/quay', every: '1d' }]
  const rule = { every: '1h', replicas: ['hill'], rpo: '0', backups }
  t.deepEqual(lossesOfRule(rule, {}), [
    'ends the regular recovery points',
    'ends the replicas at hill',
    'ends the synchronous copy',
    'ends the backups to /nas',
  ])
  t.deepEqual(lossesOfRule({}, rule), [])
  t.deepEqual(lossesOfFailover('site', 'manual'), ['ends the site failover'])
  t.deepEqual(lossesOfFailover('manual', 'automatic'), [])
})

test('a longer interval is a loss only if it thins out the points that exist', (t) => {
  t.deepEqual(lossesOfRule({ every: '1m' }, { every: '1h' }), [])
  const replicas = ['hill']
  t.deepEqual(lossesOfRule({ every: '1m', replicas }, { every: '1h', replicas }), [
    'keeps only one recovery point in 1h',
  ])
})
