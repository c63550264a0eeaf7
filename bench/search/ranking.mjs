// How good is the order of the hits? Prints nDCG@10 on SQLite for each judged collection.
//
//   node bench/search/ranking.mjs FOLDER…
//
// A folder holds the Cranfield collection (cran.all.1400, cran.qry and cranqrel, published by the University of Glasgow), or
// CapRetrieval or CapRetrievalEn (candidates.jsonl and queries.jsonl, published at github.com/lxucs/CapRetrieval).
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { holdfast } from 'holdfast'
import { searchIndex } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'

const linesOf = (folder, name) => readFileSync(join(folder, name), 'utf8').trim().split(/\r?\n/)

/** The text after `.W` of each record, in the order of the file, which is how the judgements number them. */
function cranfieldTexts(folder, name) {
  const texts = []
  for (const line of linesOf(folder, name)) {
    if (line.startsWith('.I ')) texts.push('')
    else texts[texts.length - 1] = line === '.W' ? '' : `${texts.at(-1)} ${line}`
  }
  return texts
}

function readCranfield(folder) {
  const judged = linesOf(folder, 'cranqrel').map((line) => line.trim().split(/\s+/))
  const queries = cranfieldTexts(folder, 'cran.qry').map((query, at) => ({
    query,
    positives: judged
      .filter(([number, , grade]) => Number(number) === at + 1 && grade >= 1 && grade <= 4)
      .map(([, id]) => ({ id, score: 1 })),
  }))
  const texts = cranfieldTexts(folder, 'cran.all.1400')
  return [texts.map((text, at) => ({ id: String(at + 1), text })), queries]
}

const readJsonLines = (folder) =>
  ['candidates.jsonl', 'queries.jsonl'].map((name) => linesOf(folder, name).map(JSON.parse))

const discounted = (gains) =>
  gains.slice(0, 10).reduce((sum, gain, at) => sum + gain / Math.log2(at + 2), 0)

const scratch = mkdtempSync(join(tmpdir(), 'search-ranking-'))
const node = holdfast({ namespace: 'bench', otherwise: sqlite(join(scratch, 'search.db')) })
for (const folder of process.argv.slice(2)) {
  const read = existsSync(join(folder, 'cranqrel')) ? readCranfield : readJsonLines
  const [documents, queries] = read(folder)
  const options = { fields: { text: 'text' }, language: 'english' }
  const index = searchIndex(node, basename(folder), options)
  await Promise.all(documents.map(({ id, text }) => index.set(id, { text })))
  const scores = []
  for (const { query, positives } of queries.filter(({ positives }) => positives.length > 0)) {
    const { hits } = await index.find(query)
    const gains = hits.map((hit) => positives.find(({ id }) => id === hit.id)?.score ?? 0)
    const best = positives.map(({ score }) => score).sort((one, other) => other - one)
    scores.push(discounted(gains) / discounted(best))
  }
  const mean = scores.reduce((sum, score) => sum + score) / scores.length
  console.log(`${basename(folder)}: ${mean.toFixed(3)} over ${scores.length} queries`)
}
await node.stop()
rmSync(scratch, { recursive: true })
