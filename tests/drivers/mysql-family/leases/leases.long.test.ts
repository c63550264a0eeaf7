/** The lease cases that CI runs on MariaDB. */
import { leaseCases } from './cases.ts'

leaseCases('mysql')
