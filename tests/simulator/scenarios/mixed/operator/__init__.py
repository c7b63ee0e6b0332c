"""Makes an operator's changes with the admin client, and tells the model what they mean.

Changes of brokers and disks wait for a healthy cluster, as playbooks do. Others meet the faults.
A change that succeeds is never repeated and must hold. One that fails may or may not have happened.
"""
