import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { METRICS } from '../../node/observation/metrics.ts'

type Target = { readonly expr: string; readonly legendFormat: string }
const text = readFileSync(join(import.meta.dirname, '../../docs/reference/grafana.json'), 'utf8')
const { panels } = JSON.parse(text) as { panels: { title: string; targets: Target[] }[] }

for (const { targets, title } of panels)
  test(`the dashboard's panel "${title}" asks for metrics and labels that exist`, (t) => {
    for (const { expr, legendFormat } of targets) {
      const names = expr.match(/\b(?:godwit|process)_\w+/g) ?? []
      t.true(names.length > 0, expr)
      const filters = [...expr.matchAll(/[{,]\s*(\w+)\s*(?:=|!)/g)].map(([, label = '']) => label)
      const shown = [...legendFormat.matchAll(/\{\{(\w+)\}\}/g)].map(([, label = '']) => label)
      for (const name of names) {
        const labels: readonly string[] | undefined = Object.entries(METRICS).find(
          ([key]) => key === name,
        )?.[1].labels
        t.truthy(labels, `no metric ${name}`)
        for (const label of [...filters, ...shown])
          t.true(labels?.includes(label), `${name} has no label ${label}`)
      }
    }
  })
