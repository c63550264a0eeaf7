import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { passagesOf } from '../../../src/core/ports/search/phrases.ts'
import { termsOf, textConditionOf } from '../../../src/core/ports/search/text-conditions.ts'
import { tokenize } from '../../../src/features/search/analyzer.ts'
import { searchIndex } from '../../../src/features/search/search-index.ts'
import { loadAnalysis } from '../../../src/features/search/text/analysis.ts'
import { highlightMatches } from '../../../src/features/search/text/highlights.ts'
import {
  type SearchLanguage,
  searchLanguages,
} from '../../../src/features/search/text/languages.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import {
  expectDocumentsOfEarlierRelease,
  expectPhrases,
  expectWordsAsTyped,
} from '../../scenarios/search/text-cases.sim.ts'

it(
  'SE-1: a word is found as it is typed, and symbols alone find nothing',
  withNode(({ node }) => expectWordsAsTyped(node)),
)

it(
  'SE-1: a phrase is found within one text, by its stems',
  withNode(({ node }) => expectPhrases(node)),
)

it(
  'an index in format 1 has the spellings of 0.2',
  withNode(({ node }) => expectDocumentsOfEarlierRelease(node)),
)

/** Stems are stored. If a new version of a stemmer changes one, existing indexes miss that word. */
const stems: Record<SearchLanguage, readonly [text: string, stems: string]> = {
  arabic: ['الكتاب كتابها', 'كتاب كتاب'],
  armenian: ['գրքերում', 'գրքեր'],
  danish: ['huset husene bøgerne', 'hus hus bog'],
  dutch: ['boeken lichamelijke', 'boek licham'],
  english: ['Running generously skies news dying', 'run generous sky news die'],
  finnish: ['taloissa talossa', 'talo talo'],
  french: ['chevaux chantées chanter', 'cheval chant chant'],
  german: ['Häuser Katzen Straßen', 'haus katz strass'],
  greek: ['βιβλία ανθρώπων', 'βιβλ ανθρωπ'],
  hindi: ['किताबें', 'किताब'],
  hungarian: ['házakban könyvek', 'haz konyv'],
  indonesian: ['membaca bukunya', 'baca buku'],
  irish: ['bhfuil', 'fuil'],
  italian: ['abbandonata gatti', 'abbandon gatt'],
  lithuanian: ['knygomis namuose', 'knyg nam'],
  nepali: ['किताबहरू', 'किताब'],
  norwegian: ['husene bilene', 'hus bil'],
  portuguese: ['informações livros', 'inform livr'],
  romanian: ['copiilor', 'cop'],
  russian: ['книгами ёлки', 'книг елк'],
  serbian: ['knjigama књигама', 'knjig knjig'],
  spanish: ['canciones corriendo', 'cancion corr'],
  swedish: ['böckerna bilarna', 'bock bil'],
  tamil: ['புத்தகங்கள்', 'புத்தகம்'],
  turkish: ['KİTAPLARI evlerde', 'kitap ev'],
}

it.each(searchLanguages)('the stems of %s stay as they are stored', async (language) => {
  const [text, expected] = stems[language]
  for (const format of [1, 2] as const) {
    const analysis = await loadAnalysis(format, language)
    const stored = (text) => analysis.index([{ text, weight: 1 }])
    const { words, breaks = [] } = stored(text)
    expect(words.slice(0, breaks[0]).join(' ')).toBe(expected)
    for (const word of stored(`${text} 肥皂 ʻ ـ 𐐀 ½ ﷺ constructor ${'ß'.repeat(2_000)}`).words)
      expect(word).toMatch(/^[\p{L}\p{N}\p{M}]{1,64}$/u)
  }
})

it('the words of format 2 stay as they are stored', async () => {
  const analysis = await loadAnalysis(2, 'english')
  const stored = analysis.index([{ text: 'Running WH-1000XM5 绿茶叶 A4', weight: 1 }])
  expect(passagesOf(stored)).toEqual([
    'run wh 1000 xm 5 绿 茶 叶 a4',
    '绿茶 茶叶',
    'running\u02bc',
    'wh1000xm5',
    '1000xm5',
  ])
  expect(passagesOf(analysis.index([{ text: '1,5m 2,000', weight: 1 }]))).toEqual([
    '1\u02b95 m 2000',
    '1\u02b95m',
    '2\u02b9000\u02bc',
  ])
})

it('no separator of a number is stored or searched as it is', async () => {
  const analysis = await loadAnalysis(2, 'german')
  const asTyped = { isPrefix: true, countMax: 64 }
  const pieces = [...'.,.,10a- ²٣٫．２茶ก\u0301', '000', '1.'.repeat(600)]
  await fc.assert(
    fc.property(fc.array(fc.constantFrom(...pieces)), (chosen) => {
      const text = chosen.join('')
      for (const word of analysis.index([{ text, weight: 1 }]).words)
        expect(word).toMatch(/^[\p{L}\p{N}\p{M}]{1,64}$/u)
      for (const term of termsOf(textConditionOf(analysis.parse(text, asTyped))))
        expect(term).toMatch(/^[\p{L}\p{N}\p{M} ]+\*?$/u)
    }),
    { seed: 1, numRuns: 300 },
  )
})

it(
  'an unknown language is refused, and so is another one than the index has',
  withNode(async ({ node, another }) => {
    const fields = { name: 'text' } as const
    expect(() => searchIndex(node, 'a', { fields, language: 'en' as never })).toThrow('english')
    await searchIndex(node, 'products', { fields }).set('a', { name: 'soaps' })
    await using other = another()
    searchIndex(other, 'products', { fields, language: 'english' })
    await expect(other.start()).rejects.toMatchObject({ code: 'configuration' })
  }),
)

it('a text in ASCII has the words that it has beside other letters', async () => {
  const piece = fc.oneof(
    fc.string({ unit: 'binary-ascii' }),
    fc.constantFrom(63, 64, 65, 1_001).map((length) => 'A'.repeat(length)),
  )
  await fc.assert(
    fc.property(fc.array(piece), (pieces) => {
      const text = pieces.join('')
      expect([...tokenize(text), 'e']).toEqual(tokenize(`${text} é`))
    }),
  )
})

it('highlights characters and pairs of Chinese and Japanese, also with marks and outside the BMP', async () => {
  const analysis = await loadAnalysis(2, undefined)
  const marked = (text: string, ...terms: string[]) =>
    highlightMatches(analysis, text, terms)
      .map((part) => (part.isMatch ? `[${part.text}]` : part.text))
      .join('')
  expect(marked('tea 喝绿茶，绿 茶', '绿茶', 'tea')).toBe('[tea] 喝[绿茶]，绿 茶')
  expect(marked('𠮷野家の𠮷', '𠮷')).toBe('[𠮷]野家の[𠮷]')
  expect(marked('都市ｶﾞｽ管', 'ガス')).toBe('都市[ｶﾞｽ]管')
})
