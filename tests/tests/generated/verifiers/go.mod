module millrace-verify

go 1.26.0
