/**
 * Conformance of SearchStore: every case that a driver must pass.
 */
import { ConfigurationError, UnavailableError } from '../../../core/errors/errors.ts'
import type {
  IndexedDocument,
  SearchShard,
  SearchStore,
  ShardDefinition,
  ShardQuery,
} from '../../../core/ports/search/search-store.ts'
import { check, checkEqual, checkRejects } from '../assertions.ts'
import type { CaseContext, ConformanceCase } from '../conformance.ts'

type SearchContext = CaseContext<SearchStore> & { restart?(): Promise<void> }

const definitionOf = (index: string): ShardDefinition => ({
  index,
  layout: 'first',
  shards: 2,
  copies: 1,
  shard: 0,
  copy: 0,
})

/** Without text it is a tombstone. */
function makeDoc(id: string, body: string, more: Partial<IndexedDocument> = {}): IndexedDocument {
  return { id, version: 1, body, words: body.match(/\S+/g) ?? [], values: {}, ...more }
}

function makeQuery(text: string, more: Partial<ShardQuery> = {}): ShardQuery {
  const words = text.match(/\S+/g) ?? []
  const ranking = { weights: words.map((_, index) => index + 2), base: 1, slope: 1 }
  return {
    words,
    ranking,
    equal: [],
    ranges: [],
    facets: [],
    facetValuesMax: 10,
    limit: 10,
    ...more,
  }
}

async function createShard(
  { store, unique }: SearchContext,
  documents: readonly IndexedDocument[],
): Promise<SearchShard> {
  const shard = await store.open(definitionOf(unique('Index')))
  await Promise.all(documents.map((document) => shard.apply(document)))
  return shard
}

const idsOf = async (shard: SearchShard, ...query: Parameters<typeof makeQuery>): Promise<string> =>
  (await shard.query(makeQuery(...query))).hits.map(({ id }) => id).join()

const unlessDistributed = ({ capabilities }: SearchStore): string | undefined =>
  capabilities.distributes ? 'distributes: the engine ranks and replicates by itself' : undefined

const soaps = [
  makeDoc('long', 'kelp soap with salt'),
  makeDoc('short', 'kelp soap'),
  makeDoc('twice', 'kelp soap kelp soap'),
  makeDoc('other', 'kelp 肥皂 not constructor'),
]

export const searchStoreCases: readonly ConformanceCase<SearchStore>[] = [
  {
    name: 'a match has all words, and ranks higher if it is short or repeats them',
    shows: ['SE-1'],
    async run(fixture) {
      const shard = await createShard(fixture, soaps)
      checkEqual(await idsOf(shard, 'kelp soap'), 'twice,short,long', 'the order')
      checkEqual(await idsOf(shard, '肥皂 not constructor'), 'other', 'no word is an operator')
      checkEqual(await idsOf(shard, 'kel'), '', 'a part of a word')
      checkEqual(await idsOf(await createShard(fixture, []), ''), '', 'another index')
    },
  },
  {
    name: 'a phrase lies within one passage, and other spellings match too',
    shows: ['SE-1'],
    async run(fixture) {
      const documents = [
        makeDoc('broken', 'kelp soap', { breaks: [1] }),
        makeDoc('other', 'alga soap'),
        makeDoc('plain', 'salt kelp soap'),
        makeDoc('reversed', 'soap kelp'),
        makeDoc('variant', 'soap or kelp', { breaks: [1, 2], variants: ['or kelp', 'kelp soap'] }),
      ]
      const shard = await createShard(fixture, documents)
      const sorted = async (more: Partial<ShardQuery>) =>
        (await idsOf(shard, 'kelp soap', more)).split(',').sort().join()
      checkEqual(await sorted({ phrases: [['kelp soap']] }), 'plain,variant', 'a phrase')
      checkEqual(await sorted({ phrases: [['kelp soap'], ['salt kelp']] }), 'plain', 'two phrases')
      checkEqual(await sorted({ phrases: [['elp soap']] }), '', 'a part of a word')
      checkEqual(
        await sorted({ otherWords: ['alga', 'soap'], phrases: [['kelp soap', 'alga soap']] }),
        'other,plain,variant',
        'two spellings',
      )
      const changes = (await shard.replication?.changes(0, 10)) ?? []
      for (const { position: _, ...change } of changes)
        checkEqual(
          change,
          documents.find(({ id }) => id === change.id),
          'a change',
        )
    },
  },
  {
    name: 'scores follow the given ranking, and statistics follow every change',
    shows: ['SE-1', 'SE-5'],
    skip: unlessDistributed,
    async run(fixture) {
      const shard = await createShard(fixture, soaps)
      const { hits } = await shard.query(makeQuery('kelp soap'))
      checkEqual(
        hits.map(({ score }) => score),
        [3.5, 4, 6].map((divisor) => 2 / divisor + 3 / divisor),
        'the scores',
      )
      await shard.apply(makeDoc('long', 'rope', { version: 2 }))
      await shard.apply(makeDoc('short', '', { version: 2 }))
      const { documents, length, frequencies } =
        (await shard.statistics?.(['soap', 'salt', 'kelp', 'rope'])) ?? {}
      checkEqual([documents, length, frequencies], [3, 9, [1, 0, 2, 1]], 'the statistics')
    },
  },
  {
    name: 'equal scores come in the order of their ids, each on one page',
    shows: ['SE-2', 'SE-3'],
    async run(fixture) {
      const ids = ['"\\', '10', '9', 'B', 'NULL', 'a', '\uff21', '😀']
      const shard = await createShard(
        fixture,
        ids.toReversed().map((id) => makeDoc(id, 'soap')),
      )
      for (const text of ['soap', '']) {
        let after: ShardQuery['after']
        for (const id of [...ids, undefined]) {
          const { hits, total } = await shard.query(makeQuery(text, { limit: 1, after }))
          after = hits[0]
          checkEqual([after?.id, total], [id, ids.length], `a page of "${text}"`)
        }
      }
      checkEqual((await shard.fetch([...ids, 'absent'])).length, ids.length, 'fetched')
    },
  },
  {
    name: 'filters compare exactly, and facets count all matches',
    shows: ['SE-6'],
    async run(fixture) {
      const shard = await createShard(fixture, [
        makeDoc('a', 'soap', { values: { tag: ['Sea "salt"', '7'], price: [0.1] } }),
        makeDoc('b', 'soap', { values: { tag: ['sea "salt"', '7'], price: [2 ** 60] } }),
        makeDoc('c', 'rope', { values: { tag: ['7'], price: [-1] } }),
        makeDoc('d', 'soap'),
      ])
      checkEqual(await idsOf(shard, '', { equal: [['tag', 'Sea "salt"']] }), 'a', 'a keyword')
      checkEqual(await idsOf(shard, '', { equal: [['price', -1]] }), 'c', 'a number')
      checkEqual(await idsOf(shard, '', { ranges: [['price', -1, 0.1]] }), 'a,c', 'a range')
      checkEqual(await idsOf(shard, '7'), '', 'a keyword is no word')
      const { facets } = await shard.query(
        makeQuery('soap', { facets: ['tag', 'price', 'none'], limit: 1 }),
      )
      const counts = facets.map((facet) => facet.toSorted().flat())
      checkEqual(
        counts,
        [['7', 2, 'Sea "salt"', 1, 'sea "salt"', 1], [0.1, 1, 2 ** 60, 1], []],
        'the facets',
      )
    },
  },
  {
    name: 'a write that comes late replaces no newer one, and brings nothing deleted back',
    shows: ['SE-7'],
    async run(fixture) {
      const version = 1_800_000_000_000_001
      const shard = await createShard(fixture, [
        makeDoc('a', 'first'),
        makeDoc('a', 'new', { version }),
        makeDoc('b', '', { version }),
      ])
      for (const id of ['a', 'b']) {
        checkEqual(
          await shard.apply(makeDoc(id, 'old', { version: version - 1 })),
          version,
          `what stands of ${id}`,
        )
      }
      checkEqual(await shard.apply(makeDoc('a', 'new', { version })), undefined, 'a repetition')
      checkEqual(await shard.fetch(['a', 'b']), [{ id: 'a', version, body: 'new' }], 'fetched')
      checkEqual([await idsOf(shard, 'first'), await idsOf(shard, '')], ['', 'a'], 'found')
    },
  },
  {
    name: 'changes give what stands, in order, and tombstones for ten days',
    shows: ['SE-7'],
    skip: unlessDistributed,
    async run(fixture) {
      const larger = makeDoc('a', 'soap soap', { values: { tag: ['x'] } })
      const shard = await createShard(fixture, [
        makeDoc('a', 'Zinc', { words: [] }),
        makeDoc('b', ''),
        larger,
        makeDoc('a', 'rope'),
      ])
      const { replication } = shard
      check(replication, 'it has replication')
      const changes = await replication.changes(0, 10)
      checkEqual(
        changes.map(({ position: _, ...rest }) => rest),
        [makeDoc('b', ''), larger],
        'the changes',
      )
      checkEqual(
        await replication.changes(changes[0]?.position ?? 0, 1),
        changes.slice(1),
        'the rest',
      )
      for (const [days, expected] of [
        [9, 'b,a,c'],
        [11, 'a,c'],
      ] as const) {
        await shard.apply(makeDoc('c', 'later', { version: days * 86_400_000_000 }))
        checkEqual(
          (await replication.changes(0, 10)).map(({ id }) => id).join(),
          expected,
          `after ${days} days`,
        )
      }
      await replication.setCheckpoint('one', 7)
      await replication.setCheckpoint('two', 8)
      checkEqual(await replication.checkpoints(), { one: 7, two: 8 }, 'the checkpoints')
    },
  },
  {
    name: 'an index is listed in the order of its ids, and stays dropped',
    shows: ['SE-1'],
    skip: ({ drop }) => (drop ? undefined : 'the store has no `drop`'),
    async run({ store, unique }) {
      const layout = 'format 2; second'
      const definition = { ...definitionOf(unique('index')), layout }
      const { index } = definition
      checkEqual(await store.layoutOf?.(index), undefined, 'no layout yet')
      const shard = await store.open(definition)
      await Promise.all(soaps.map((soap) => shard.apply({ ...soap, values: { price: [1] } })))
      checkEqual(await store.layoutOf?.(index), layout, 'the layout')
      checkEqual((await shard.statistics?.([]))?.documents ?? 4, 4, 'the number of documents')
      const scanned = async (afterId: string | undefined) =>
        (await shard.scan?.(afterId, 3))?.map(({ id }) => id).join()
      checkEqual(await scanned(undefined), 'long,other,short', 'the first page')
      checkEqual(await scanned('short'), 'twice', 'the rest')
      await store.drop?.(index)
      await store.drop?.(index)
      await checkRejects(shard.apply(makeDoc('late', 'soap')), UnavailableError, 'a late write')
      await checkRejects(shard.query(makeQuery('soap')), UnavailableError, 'a late query')
      const reopening = store.open({ ...definition, mustExist: true })
      await checkRejects(reopening, UnavailableError, 'opening it again')
      checkEqual(await store.layoutOf?.(index), undefined, 'no layout any more')
      checkEqual(await idsOf(await store.open(definition), ''), '', 'a new index of its name')
    },
  },
  {
    name: 'what two processes have written outlives the engine, and so does the layout',
    shows: ['SE-1', 'SE-7'],
    async run({ store, another, unique, restart }: SearchContext) {
      const definition = definitionOf(unique('index'))
      const writing = [store, await another()].map(async (one, index) => {
        const shard = await one.open(definition)
        for (const { id, body } of soaps) await shard.apply(makeDoc(id + index, body))
      })
      await Promise.all(writing)
      await restart?.()
      const later = await another()
      await checkRejects(
        later.open({ ...definition, layout: 'second' }),
        ConfigurationError,
        'another layout',
      )
      checkEqual((await (await later.open(definition)).query(makeQuery('kelp'))).total, 8, 'found')
    },
  },
]
