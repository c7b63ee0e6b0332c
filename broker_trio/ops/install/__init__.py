"""Provides what a deployment needs: the Ansible collection, our sources, and a new inventory."""
