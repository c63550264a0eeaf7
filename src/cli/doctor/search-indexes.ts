/**
 * Finds search indexes that keep a generation of 0.5 beside a newer one. Only the user can drop it.
 */
import { listStoredIndexes } from '../../drivers/shared/search/stored-indexes.ts'
import type { CheckedDatabase, Finding } from './finding.ts'

const subject = 'search indexes'

export async function checkSearchIndexes(database: CheckedDatabase): Promise<readonly Finding[]> {
  const generations = (await listStoredIndexes(database)).map(({ namespace, name, isFormat1 }) => ({
    path: `${namespace}/${name}`,
    isFormat1,
  }))
  const newer = new Set(generations.filter((one) => !one.isFormat1).map(({ path }) => path))
  return generations
    .filter(({ path, isFormat1 }) => isFormat1 && newer.has(path))
    .map(({ path }) => ({
      verdict: 'doubtful',
      subject,
      found: path,
      text: `search index "${path}": its generation of release 0.5 or earlier still takes space, and gets every write`,
      remedy:
        'once the new generation is ready and you will not roll back, call drop({ generation: 1 })',
    }))
}
