import test from 'ava'
import { codec } from '../../../protocols/codec.ts'
import type { GodwitError } from '../../../protocols/errors.ts'
import { GOSSIP_BYTES_MAX, JOB_TEXT_MAX, SAMPLE_VMS_MAX } from '../../../protocols/limits.ts'
import { compactDigest, unpack } from '../../../protocols/telemetry/compact-digest.ts'
import { compactTopic, digest, sample, siteTopic } from '../../../protocols/telemetry/messages.ts'
import { exampleDigest, exampleSample, HARBOUR, PEERS } from '../../node/observation/examples.ts'
import { golden, sturdy } from '../golden.ts'

golden('telemetry-sample', sample, exampleSample())
golden('telemetry-digest', digest, exampleDigest())

// As released peers write it: the dictionary must not change.
const content = Buffer.from(
  'eb80843413525033819dc48270d3d92527b084f759460678903322853923c80b133b1765a6dc54ce482c4aca2f2d32d43530f472318b8a08b48c340e330d310fb7f036f235f1330b300882046e49664e0e38846f9a90e30b78bc2c292c4dac2425721891bcc9c80000',
  'hex',
)
const head = {
  life: 1_795_266_808_000,
  sequence: 7,
  wallMs: 1_795_266_808_123,
  site: HARBOUR,
  term: 3,
  everyMs: 60_000,
  content: new Uint8Array(content),
}
golden('telemetry-compact-digest', compactDigest, head)
sturdy('a compact digest', compactDigest, head)

test('the content of a compact digest, cut or changed, is refused or harmless', (t) => {
  t.deepEqual(unpack(head, PEERS.quay), exampleDigest({ wallMs: head.wallMs }))
  for (let at = 0; at < head.content.length; at++) {
    for (const content of [head.content.slice(0, at), head.content.with(at, 0xff)]) {
      try {
        unpack({ ...head, content }, PEERS.quay)
      } catch (error) {
        t.regex(String((error as GodwitError).failure.code), /FRAME_INVALID|UNSUPPORTED/)
      }
    }
  }
})
sturdy('a sample', sample, exampleSample())

test('topics differ by mesh, site and version', (t) => {
  t.is(siteTopic('m', 'harbour1'), '/godwit/m/site/harbour1/1')
  t.is(compactTopic('m'), '/godwit/m/sites/2')
})

test('a sample needs no pressure, jobs or VMs', (t) => {
  const {
    cpuPressure: _,
    memoryPressure: __,
    ioPressure: ___,
    ...bare
  } = exampleSample({ vms: [], jobs: [], loadAverage: [] })
  t.deepEqual(sample.decode(sample.encode(bare)), bare)
})

const refused: [what: string, change: object, at: string][] = [
  ['a load above all CPUs', { cpuLoad: 1.01 }, 'sample.cpuLoad'],
  ['a load that is no number', { cpuLoad: Number.NaN }, 'sample.cpuLoad'],
  ['bytes below nothing', { memoryUsedBytes: -1 }, 'sample.memoryUsedBytes'],
  ['an author that is no peer', { author: 'me' }, 'sample.author'],
  ['a VM without an id', { vms: [{ ...exampleSample().vms[0], id: '' }] }, 'sample.vms.0.id'],
]

for (const [what, change, at] of refused) {
  test(`a sample with ${what} is refused`, (t) => {
    const error = t.throws(() => sample.encode({ ...exampleSample(), ...change }))
    t.like(error, { failure: { code: 'FRAME_INVALID', at } })
  })
}

test('a VM in a state of a newer version is kept, and hides no other', (t) => {
  const [vm] = exampleSample().vms
  const newer = { ...exampleSample(), vms: [{ ...vm, state: 'hibernated', why: 'w'.repeat(300) }, vm] }
  const heard = sample.decode(codec<unknown>('newer', (value) => value).encode(newer))
  t.deepEqual(heard.vms, [{ ...vm, state: 'unknown', why: 'w'.repeat(200) }, vm] as never)
})

test('VMs and jobs over the bound of this version are cut off', (t) => {
  const [vm] = exampleSample().vms
  const newer = {
    ...exampleSample(),
    vms: Array.from({ length: SAMPLE_VMS_MAX + 1 }, () => vm),
    jobs: ['x'.repeat(JOB_TEXT_MAX + 1), 'a job'],
    cpuTemperature: 61,
  }
  const heard = sample.decode(codec<unknown>('newer', (value) => value).encode(newer))
  t.is(heard.vms.length, SAMPLE_VMS_MAX)
  t.deepEqual(heard.jobs, ['a job'])
})

test('a frame over the bound is refused before it is decoded', (t) => {
  const error = t.throws(() => sample.decode(new Uint8Array(GOSSIP_BYTES_MAX + 1)))
  t.like(error, { failure: { code: 'FRAME_TOO_LARGE' } })
})
