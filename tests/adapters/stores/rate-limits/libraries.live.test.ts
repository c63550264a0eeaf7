import { places } from '../../../orms/places.ts'
import { libraryCases } from './library-cases.ts'

libraryCases('sqlite', places.sqlite)
