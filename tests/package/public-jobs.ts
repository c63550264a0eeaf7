/**
 * The table of map-reduce, training and their inputs, for `public-api.ts`.
 */
import {
  csv,
  duckdb,
  type Jobs,
  jsonLines,
  kMeans,
  logisticRegression,
  mapReduce,
  parquet,
  spark,
  sqlJob,
  training,
} from '../../src/api/compute.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { notYet, only, optional, options, type Place, reason, signal, text } from './places.ts'
import { atOnce, type Made, name, row } from './public-api.ts'

export function ofJobs(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const learner = kMeans({ clusters: 2 })
  const sums = mapReduce(node, 'sums', { map: () => [], reduce: () => 1 })
  const segments = training(node, 'segments', { learner, features: () => [1] })
  const engine = { async *query() {} }
  const reports = sqlJob(node, 'reports', { engine })
  const absent = optional(only(undefined))
  const ofInput = { skipMax: absent, splitBytes: absent, types: absent, partitions: absent }
  const ofJob = {
    schema: absent,
    from: absent,
    version: absent,
    concurrency: absent,
    ttlMs: absent,
    timeoutMs: absent,
    retainMs: absent,
  }
  const calls = {
    jsonLines: row(jsonLines, () => [
      text(),
      options({ ...ofInput, encoding: absent, bigIntegers: absent, array: absent }),
    ]),
    csv: row(csv, () => [
      text(),
      options({
        ...ofInput,
        delimiter: optional(text()),
        multiline: absent,
        encoding: absent,
        headerLine: absent,
        columns: absent,
        decimal: absent,
        dateOrder: absent,
        missing: absent,
        totalRow: absent,
      }),
    ]),
    parquet: row(parquet, () => [
      text(),
      options({ ...ofInput, columns: absent, bigIntegers: absent }),
    ]),
    kMeans: row(kMeans, () => [options({ clusters: only(2) })]),
    logisticRegression: row(logisticRegression, () => [options({ penalty: optional(only(1)) })]),
    mapReduce: row(mapReduce, () => [
      only(node),
      name(),
      options({
        ...ofJob,
        map: only(atOnce),
        reduce: only(atOnce),
        combine: absent,
        shuffle: absent,
        engine: absent,
      }),
    ]),
    training: row(training, () => [
      only(node),
      name(),
      options({
        ...ofJob,
        learner: only(learner),
        features: only(atOnce),
        label: absent,
        roundsMax: absent,
        engine: absent,
        shuffle: absent,
      }),
    ]),
    sqlJob: row(sqlJob, () => [
      only(node),
      name(),
      options({ engine: only(engine), shuffle: absent, version: absent, concurrency: absent }),
    ]),
    duckdb: row(duckdb, () => [only({ connect: atOnce }), options({ timeZone: optional(text()) })]),
    spark: row(spark, () => [
      only('sc://spark.invalid'),
      options({
        token: optional(text()),
        tls: { ...absent, either: ['undefined', 'an object'] },
        timeZone: optional(text()),
        reconnectMs: absent,
      }),
    ]),
    ...verbsOf('sqlJob()', reports, notYet(text(' '))),
    'training().restore': row(segments.restore, () => [
      only({ learner: 'kMeans', parameters: {} }),
    ]),
    ...verbsOf('mapReduce()', sums),
    ...verbsOf('training()', segments),
  }
  return { calls, objects: { 'mapReduce()': sums, 'training()': segments, 'sqlJob()': reports } }
}

/** There are no files here and the statement is empty, so no job can begin. */
function verbsOf(
  feature: string,
  jobs: Jobs<unknown, never>,
  input: Place = only(jsonLines('/orders.jsonl')),
): Made['calls'] {
  const id = notYet(optional(text()))
  const waiting = { signal: notYet(signal), progress: notYet(optional(only(undefined))) }
  return {
    [`${feature}.run`]: row(jobs.run, () => [input, notYet(options({ id, ...waiting }))]),
    [`${feature}.begin`]: row(jobs.begin, () => [input, notYet(options({ id }))]),
    [`${feature}.wait`]: row(jobs.wait, () => [notYet(text()), notYet(options(waiting))]),
    [`${feature}.find`]: row(jobs.find, () => [text()]),
    [`${feature}.cancel`]: row(jobs.cancel, () => [text(), reason]),
  }
}
