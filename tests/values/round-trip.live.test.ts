import { testRoundTrips } from './round-trip.ts'

testRoundTrips({ engine: 'sqlite', isEncrypted: false, runs: 20 })
testRoundTrips({ engine: 'sqlite', isEncrypted: true, runs: 10 })
testRoundTrips({ engine: 'postgres', isEncrypted: false, runs: 5 })
testRoundTrips({ engine: 'redis', isEncrypted: false, runs: 5 })
