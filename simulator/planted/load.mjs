/**
 * Plants one bug: `node --import ./simulator/planted/load.mjs` with GODWIT_PLANTED set to its id. This file is
 * JavaScript, because Node loads it before everything else.
 */
import { BUGS } from './planted.ts'
import { plantWhileLoading } from './while-loading.ts'

const id = process.env['GODWIT_PLANTED']
const bug = BUGS.find((each) => each.id === id)
if (bug === undefined) throw new Error(`GODWIT_PLANTED: no planted bug ${id}`)
plantWhileLoading(bug)
