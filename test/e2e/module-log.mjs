/** A launcher that runs the sources, and notes each import in the file that MODULE_LOG names: the module, and the one that imports it. */
import { appendFileSync } from 'node:fs'
import { registerHooks } from 'node:module'

registerHooks({
  resolve(name, context, next) {
    const found = next(name, context)
    appendFileSync(process.env.MODULE_LOG, `${found.url} ${context.parentURL}\n`)
    return found
  },
})
await import('../../node/main.ts')
