/**
 * Reference ranking: BM25 from the textbook over one list of all documents, to compare a sharded index with.
 */
import { expect } from 'vitest'
import { z } from 'zod'
import { searchIndex } from '../../../src/api/data.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'

/** Few words are common and many rare, so that the statistics of shards differ. */
function corpus(): readonly (readonly string[])[] {
  let state = 41
  const fraction = (): number => {
    state = (state * 48_271) % 2_147_483_647
    return state / 2_147_483_647
  }
  const word = () => `w${Math.floor(150 ** fraction())}`
  return Array.from({ length: 400 }, () => Array.from({ length: 3 + fraction() * 20 }, word))
}

function referenceScores(
  documents: readonly (readonly string[])[],
  words: readonly string[],
): Map<string, number> {
  const averageLength = documents.reduce((sum, { length }) => sum + length, 0) / documents.length
  const scores = new Map<string, number>()
  for (const word of words) {
    const having = documents.filter((document) => document.includes(word)).length
    const idf = Math.log(1 + (documents.length - having + 0.5) / (having + 0.5))
    for (const [index, document] of documents.entries()) {
      if (!words.every((one) => document.includes(one))) continue
      const tf = document.filter((one) => one === word).length
      const score =
        (idf * tf * 2.2) / (tf + 1.2 * (0.25 + (0.75 * document.length) / averageLength))
      scores.set(`d${index}`, (scores.get(`d${index}`) ?? 0) + score)
    }
  }
  return scores
}

/** For 100 queries, four shards give the ids, order and scores of one shard, and both those of the reference. */
export async function expectRankingOfOneIndex(
  node: HoldfastNode,
  { digits = 10, scale = 1 }: { digits?: number; scale?: number } = {},
): Promise<void> {
  const documents = corpus()
  const options = {
    schema: z.object({ text: z.string() }),
    fields: { text: 'text' },
    match: 'all',
  } as const
  const one = searchIndex(node, 'one', options)
  const four = searchIndex(node, 'four', { ...options, shards: 4 })
  for (const index of [one, four]) {
    await Promise.all(documents.map((words, at) => index.set(`d${at}`, { text: words.join(' ') })))
  }
  for (const [at, document] of documents.slice(0, 100).entries()) {
    const words = [...new Set(document.slice(0, 1 + (at % 3)))]
    const found = await four.find(words.join(' '), { timeoutMs: 60_000 })
    expect(found).toEqual(await one.find(words.join(' '), { timeoutMs: 60_000 }))
    const scores = referenceScores(documents, words)
    const best = [...scores.values()].sort((first, second) => second - first).slice(0, 10)
    expect([found.total, found.hits.length]).toEqual([scores.size, best.length])
    for (const [rank, { id, score }] of found.hits.entries()) {
      expect(score * scale).toBeCloseTo(Number(scores.get(id)), digits)
      expect(score * scale).toBeCloseTo(Number(best[rank]), digits)
    }
  }
}
