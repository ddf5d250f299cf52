/** Unquoted words that YAML reads as numbers, booleans or null stay as typed where text is expected. */
import test from 'ava'
import { parseConfig } from '../../../../node/base/config/config.ts'
import { readYaml, type YamlDocument } from '../../../../node/base/config/yaml.ts'
import { render, renderHost } from '../../../../node/cli/files/fleet-document.ts'
import { parseSpec } from '../../../../node/vm/spec/spec-text.ts'
import { must } from '../../../../protocols/outcome.ts'

const ROW = {
  cells: { name: 'hill' },
  refuse(_: string, why: string): never {
    throw new Error(why)
  },
}

function sourceOf(text: string) {
  const [document] = must(readYaml({ code: 'SPEC_INVALID', file: 'a.yaml', text, bytesMax: 999 }, 1))
  return { ...(document as YamlDocument), folder: '.' }
}

for (const word of ['13.10', '1.0', '010', '1e3', '0x1f', '0o7', 'True', 'true', '10', 'null'])
  test(`${word} stays text in a spec, a fleet and a configuration`, async (t) => {
    const keys = [
      'runtime: container',
      'cpus: 02',
      'disks: [{ image: box }]',
      `labels: { a: ${word} }`,
      `container: { env: { A: ${word} }, command: [${word}] }`,
    ]
    const spec = { cpus: 2, labels: { a: word }, container: { env: { A: word }, command: [word] } }
    t.like(must(parseSpec(['name: app', ...keys].join('\n'), 'a.yaml')), spec)
    t.like(render(sourceOf(`fleet: app\nvm: { ${keys.join(', ')} }`), ROW).spec, spec)

    const config = [`labels: { a: ${word} }`, `labels.b: ${word}`, 'capacity: { cpus: 010 }', 'http: false']
    const ofFleet = renderHost(sourceOf(`fleet: hosts\nhost: { config: { ${config.join(', ')} } }`), ROW)
    const wanted = { labels: { a: word, b: word }, capacity: { cpus: 10 }, http: { listen: 'off' } }
    for (const text of [config.join('\n'), ofFleet.config])
      t.like(must(await parseConfig(Buffer.from(text), 'a.yaml')), wanted)
  })

test('a fleet of hosts keeps its versions, and values that lose nothing give no new revision', (t) => {
  const source = sourceOf(
    'fleet: hosts\nhost: { os: 13.10, release: 0.20, config: { labels: { a: 1 } } }\nupdate: { waves: [1] }',
  )
  t.like(renderHost(source, ROW), { os: '13.10', releases: [{ name: '0.20' }] })
  t.like(source.value, { host: { config: { labels: { a: 1 } } }, update: { waves: [1] } })
})

test('a null that may stand for no value is refused', async (t) => {
  for (const text of ['dataDir: null', 'labels: { a: ~ }', '{ "labels": { "a": null } }'])
    t.like(await parseConfig(Buffer.from(text), 'a.yaml'), { ok: false }, text)
})

test('a VLAN with a leading zero stays a number', (t) => {
  const text = 'name: app\ndisks: [{ image: box }]\nnics: [{ kind: bridge, bridge: br0, trunks: 010 }]'
  t.like(must(parseSpec(text, 'a.yaml')), { nics: [{ trunks: '10' }] })
})
