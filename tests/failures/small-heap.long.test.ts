import { it } from 'vitest'
import { runInSmallHeap } from './small-heap.ts'

it.each([
  ['jobs', 1_000_000],
  ['jobs with ids', 1_000_000],
  ['large jobs', 1_500],
  ['runs', 1_000_000],
  ['queue', 1_000],
  ['topic', 1_000],
  ['cache', 1_000_000],
  ['store', 10_000],
  ['search', 100_000],
])('%s: a call with %i items fits a heap of 256 MB', runInSmallHeap)
