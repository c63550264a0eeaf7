import { range } from '../pool/shop.ts'
import { growthSuite } from './compare-growth.ts'

growthSuite('postgres', range(3))
