// What the metrics of one call cost: a counter and a histogram with three labels, over 100 label sets; and their scrape.
// Instance: record(labels, ms), scrape() => Promise<string>. Values are processor time.
// By a profile, recording is bound by two map lookups for each label, and a scrape by the client's formatting of lines.
import { prometheus } from 'holdfast/observability'
import { Counter, exponentialBuckets, Histogram, Registry } from 'prom-client'
import client from 'prom-client/package.json' with { type: 'json' }
import { bench, check, now, version } from './lib.mjs'

const labelSets = Array.from({ length: 100 }, (_, index) => ({
  service: `service-${index % 10}`,
  procedure: `procedure-${Math.floor(index / 10)}`,
  outcome: 'ok',
}))

async function holdfast() {
  const registry = new Registry()
  const { count, measure } = prometheus(registry)
  return {
    record(labels, ms) {
      count('calls', labels)
      measure('callMs', ms, labels)
    },
    scrape: () => registry.metrics(),
  }
}

async function promClient() {
  const registry = new Registry()
  const both = { help: 'Calls.', labelNames: Object.keys(labelSets[0]), registers: [registry] }
  const calls = new Counter({ ...both, name: 'holdfast_calls_total' })
  const buckets = exponentialBuckets(0.00025, 2, 21)
  const durations = new Histogram({ ...both, name: 'holdfast_call_seconds', buckets })
  return {
    record(labels, ms) {
      calls.inc(labels)
      durations.observe(labels, ms / 1_000)
    },
    scrape: () => registry.metrics(),
  }
}

async function floor() {
  const series = new Map(labelSets.map((labels) => [labels, new Float64Array(34)]))
  return {
    record(labels, ms) {
      const numbers = series.get(labels)
      numbers[Math.clz32(ms)] += 1
      numbers[33] += ms
    },
  }
}

function thousandCalls({ record }) {
  for (let index = 0; index < 1_000; index++) record(labelSets[index % 100], index % 37)
}

async function microsecondsOf(work, ms) {
  const [start, before] = [now(), process.cpuUsage()]
  let times = 0
  for (; times === 0 || now() - start < ms; times++) await work()
  const { user, system } = process.cpuUsage(before)
  return { value: (user + system) / times }
}

async function scrapes(instance, ms) {
  thousandCalls(instance)
  const buckets = (await instance.scrape()).match(/^holdfast_call_seconds_bucket/gm)
  check(buckets.length === 2_200, 'every bucket is in the scrape')
  return microsecondsOf(instance.scrape, ms)
}

const records = (instance, ms) => microsecondsOf(() => thousandCalls(instance), ms)

await bench({
  subject: 'metrics',
  seconds: 0.5,
  rounds: 5,
  contestants: [
    {
      name: 'a map of arrays',
      version: process.version,
      floor: true,
      open: floor,
      skip: ['scrape'],
    },
    { name: 'holdfast', version: version('holdfast'), open: holdfast },
    { name: 'prom-client', version: client.version, open: promClient },
  ],
  measures: [
    { metric: 'record', unit: 'ns/call', better: 'lower', run: records },
    { metric: 'scrape', unit: 'µs/scrape', better: 'lower', run: scrapes },
  ],
})
