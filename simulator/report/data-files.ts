/** The data files that accompany a report's page. The page also embeds them as links, for readers who get only the page. */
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
