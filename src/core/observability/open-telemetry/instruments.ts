/**
 * Counters, histograms and gauges on a meter of OpenTelemetry, with the units and buckets of the Prometheus bridge.
 */
import { nodeTimers } from '../../runtime/nodejs/clock.ts'
import { gaugeReaders } from '../metrics/gauges.ts'
import { doublingBounds } from '../metrics/instruments.ts'
import type { Labels, Observer } from '../observer.ts'

type Attributes = Record<string, string | number | boolean>

interface InstrumentOptions {
  /** What the instrument measures. */
  description?: string
  /** The unit of its values, such as `ms`. */
  unit?: string
  /** The bucket bounds that a histogram suggests to the SDK. */
  advice?: { explicitBucketBoundaries?: number[] }
}

export interface Meter {
  createCounter(
    name: string,
    options?: InstrumentOptions,
  ): { add(by: number, labels?: Attributes): void }
  createHistogram(
    name: string,
    options?: InstrumentOptions,
  ): { record(value: number, labels?: Attributes): void }
  createObservableGauge?(
    name: string,
    options?: InstrumentOptions,
  ): {
    addCallback(
      read: (result: { observe(value: number, labels?: Attributes): void }) => Promise<void>,
    ): void
  }
}

const seriesMax = 1_000

/** As UCUM writes them. */
function unitOf(name: string): InstrumentOptions {
  if (/Ms$/.test(name)) return { unit: 'ms' }
  if (/_seconds$/.test(name)) return { unit: 's' }
  return /Bytes(?![a-z])/.test(name) ? { unit: 'By' } : {}
}

/** Before the SDK is started, the API returns a no-op meter. When the meter changes, all instruments are created again. */
export function telemetryInstruments(
  getMeter: () => Meter,
): Pick<Observer, 'count' | 'measure' | 'snapshot'> {
  const counters = new Map<string, ReturnType<Meter['createCounter']>>()
  const histograms = new Map<string, ReturnType<Meter['createHistogram']>>()
  const { gauges, snapshot } = gaugeReaders({ timers: nodeTimers(), seriesMax }, count)
  let current: Meter | undefined

  function currentMeter(): Meter {
    const meter = getMeter()
    if (meter === current) return meter
    current = meter
    counters.clear()
    histograms.clear()
    for (const { name, help, collect } of gauges) {
      const gauge = meter.createObservableGauge?.(`holdfast.${name}`, {
        description: help,
        ...unitOf(name),
      })
      gauge?.addCallback(async (result) => {
        for (const { value, labels } of await collect()) result.observe(value, { ...labels })
      })
    }
    return meter
  }

  function count(name: string, labels?: Labels, by = 1): void {
    const meter = currentMeter()
    const counter = counters.get(name) ?? meter.createCounter(name, unitOf(name))
    counters.set(name, counter)
    counter.add(by, { ...labels })
  }

  return {
    count,
    measure(name, value, labels) {
      const meter = currentMeter()
      let histogram = histograms.get(name)
      if (histogram === undefined) {
        const advice = { explicitBucketBoundaries: [...doublingBounds(name)] }
        histogram = meter.createHistogram(name, { ...unitOf(name), advice })
        histograms.set(name, histogram)
      }
      histogram.record(value, { ...labels })
    },
    snapshot(section, read) {
      currentMeter()
      return snapshot(section, read)
    },
  }
}
