/** The files of a report beside its page. The page has links to them, for whoever gets nothing else. */
import { jsonText } from '../../node/base/text.ts'
import type { StudyResult } from '../study/result.ts'
import { measuresCsv, seriesCsv } from './csv.ts'

type DataFile = {
  readonly name: string
  readonly type: string
  readonly text: (study: StudyResult) => string
}

export const STUDY = 'study.json'

export const DATA_FILES: readonly DataFile[] = [
  { name: STUDY, type: 'application/json', text: (study) => `${jsonText(study)}\n` },
  { name: 'measures.csv', type: 'text/csv', text: measuresCsv },
  { name: 'series.csv', type: 'text/csv', text: seriesCsv },
]
