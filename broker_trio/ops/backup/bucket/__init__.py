"""Ships backups to an S3 bucket, and reads them from there.

shipping.py   the process beside each replica that takes a backup at a fixed interval
turns.py      decides whether the master or its slave uploads
uploading.py  uploads one incremental backup
lineages.py   decides which stores may write, and deletes expired backups
layout.py     names the objects, and finds the backups among them
objects.py    encrypts the objects, and retries requests
s3.py         sends the requests; causes.py explains their errors
settings.py   the bucket's address and secrets; check.py tests them
seams.py      the interfaces that a simulation replaces
"""
