import { it } from 'vitest'
import { runInSmallHeap } from './small-heap.ts'

it('beginAll stores 250,000 jobs in a heap of 256 MB', () => runInSmallHeap('jobs', 250_000))
